package link

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Options configures the links of a node. Pass the same value to NewPeers and NewReceiver. The
// callbacks may be called concurrently.
type Options struct {
	// Self returns this node's current handshake, without the To field.
	Self func() Handshake
	// Addresses records the candidate addresses of other nodes. The default is an empty book.
	Addresses *peering.AddressBook
	// Follow is called with the oldest protocol version that a peer accepts, before any message is
	// exchanged with that peer. An error rejects the link. It may be nil.
	Follow func(oldest uint32) error
	// Screen is called with the peer's handshake on every link, in either direction, and on every
	// incoming snapshot. An error rejects the stream before it has any effect. It may be nil.
	Screen func(*Handshake) error

	// Verify is called for an incoming link that is not a duplicate's, before any of its messages is
	// delivered. An error rejects the link. It may be nil.
	Verify func(*Handshake) error
	// Deliver passes received messages and their encoded size to the node. It returns false if the
	// node is shutting down.
	Deliver func(from kv.NodeID, messages []node.Message, bytes int) bool
	// Offer returns those of the given nodes to which this node can relay. It may be nil.
	Offer func([]kv.NodeID) []kv.NodeID
	// Lost reports that messages to or from a node may have been lost. The fields below are only for
	// Peers.
	Lost func(kv.NodeID)

	// Pacing throttles large messages.
	Pacing *pace.Controller
	// Log receives reports of links that open or cannot be opened.
	Log hclog.Logger
	// Dial opens a connection. The default dials TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Dialer adds TLS to the connections that Dial opens. If it is nil, links are not encrypted.
	Dialer *certs.Dialer
	// Tunnel opens a connection to a node through the relay at the given address. If it is nil, all
	// links are direct.
	Tunnel func(ctx context.Context, relay string, to kv.NodeID) (net.Conn, error)
	// RoundTrip receives the round-trip time of each open link about once per second. It may be
	// nil.
	RoundTrip func(kv.NodeID, time.Duration)
	// Lossy receives the peers to which packets are lost, once per second while there are any, and once
	// more afterwards. It may be nil.
	Lossy func([]kv.NodeID)
	// Fail stops this process because it is a duplicate of another process with the same node ID.
	// If it is nil, the process only keeps reconnecting.
	Fail func(error)
	// RenewIncarnation durably increments the incarnation that Self reports. It is required if Fail
	// is set.
	RenewIncarnation func()
	// RolledBack reports that a peer has refused this node with ErrRolledBack. It may be nil.
	RolledBack func(by kv.NodeID)
	// CheckWitness is called when a peer has refused this node as a duplicate or as rolled back. An
	// error replaces that refusal, so the node only reconnects. It may block, and may be nil. tunnel
	// connects to the peer through the relay of the refused link, and is nil if that link is direct.
	CheckWitness func(ctx context.Context, peer kv.NodeID, address string, tunnel certs.Connect) error
}

func (o *Options) setDefaults() {
	if o.Addresses == nil {
		o.Addresses = peering.NewAddressBook()
	}
	if o.Follow == nil {
		o.Follow = func(uint32) error { return nil }
	}
	if o.RoundTrip == nil {
		o.RoundTrip = func(kv.NodeID, time.Duration) {}
	}
	if o.Lossy == nil {
		o.Lossy = func([]kv.NodeID) {}
	}
	if o.Screen == nil {
		o.Screen = func(*Handshake) error { return nil }
	}
	if o.Verify == nil {
		o.Verify = func(*Handshake) error { return nil }
	}
	if o.RolledBack == nil {
		o.RolledBack = func(kv.NodeID) {}
	}
	if o.CheckWitness == nil {
		o.CheckWitness = func(context.Context, kv.NodeID, string, certs.Connect) error { return nil }
	}
	if o.Offer == nil {
		o.Offer = func([]kv.NodeID) []kv.NodeID { return nil }
	}
	if o.Lost == nil {
		o.Lost = func(kv.NodeID) {}
	}
	if o.Dial == nil {
		o.Dial = dialTCP
	}
}
