package link

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

// Protocol is the newest version of the protocol between nodes. It covers the frames of a link and
// the encoding of the messages in them.
const Protocol = kv.VersionNewest

// Handshake identifies the sender and the intended receiver of a stream between two nodes. It is
// the first frame of a link and part of the header of a snapshot transfer.
//
//	[magic "KVDP"][protocol 4][cluster 8][node 8][incarnation 8][support 8][oldest protocol 8]
//	[to node 8][address: length uvarint, bytes][instance 8][history][lane 1][nonce 8]
//	[fields added by newer versions, or padding]
//
// Both sides state the range of protocol versions that they support, and use the newest common one.
type Handshake struct {
	Protocol    uint32 // newest version that the sender offers on this stream
	Oldest      uint32 // oldest version that the sender accepts
	Cluster     uint64
	Node        kv.NodeID
	Incarnation uint64
	Support     time.Duration
	To          kv.NodeID
	Address     string
	Instance    uint64 // random per process
	History     witness.History
	Nonce       uint64 // of the sender's store
	lane        lane
}

const handshakeMagic = "KVDP"

func (h *Handshake) Append(b []byte) []byte {
	b = append(b, handshakeMagic...)
	b = binary.BigEndian.AppendUint32(b, h.Protocol)
	b = binary.BigEndian.AppendUint64(b, h.Cluster)
	b = binary.BigEndian.AppendUint64(b, uint64(h.Node))
	b = binary.BigEndian.AppendUint64(b, h.Incarnation)
	b = binary.BigEndian.AppendUint64(b, uint64(h.Support))
	b = binary.BigEndian.AppendUint64(b, uint64(h.Oldest))
	b = binary.BigEndian.AppendUint64(b, uint64(h.To))
	b = kv.AppendString(b, h.Address)
	b = binary.BigEndian.AppendUint64(b, h.Instance)
	b = h.History.Append(b)
	return binary.BigEndian.AppendUint64(append(b, byte(h.lane)), h.Nonce)
}

func decodeHandshake(b []byte) (Handshake, error) {
	const head = len(handshakeMagic) + 4
	if len(b) < head || string(b[:len(handshakeMagic)]) != handshakeMagic {
		return Handshake{}, kv.Errorf(kv.Invalid,
			"a peer connection starts with %q instead of a kvd handshake; list only kvd nodes in --join", b[:min(len(b), 4)])
	}
	h := Handshake{Protocol: binary.BigEndian.Uint32(b[len(handshakeMagic):])}
	d := kv.NewDecoder("the handshake", b[head:])
	h.Cluster = d.Uint64()
	h.Node = kv.NodeID(d.Uint64())
	h.Incarnation = d.Uint64()
	h.Support = time.Duration(d.Uint64())
	oldest := d.Uint64()
	h.To = kv.NodeID(d.Uint64())
	h.Address = d.String(kv.AddressBytesMax)
	if h.Protocol < kv.VersionFloor { // the handshakes of all releases agree up to here
		return h, lifecycle.BelowFloor("the node at " + h.Address)
	}
	h.Oldest = uint32(min(oldest, math.MaxUint32))
	h.Instance = d.Uint64()
	h.History = witness.DecodeHistory(d)
	h.lane = lane(d.Uvarint(uint64(laneProbe)))
	h.Nonce = d.Uint64()
	return h, d.Err() // newer versions may append fields
}

// common returns the newest protocol version that both sides support.
func (h *Handshake) common(self *Handshake) uint32 { return min(h.Protocol, self.Protocol) }

// check returns an error if this node must not accept the peer that sent h. The message is written
// for that peer's log.
func (h *Handshake) check(self *Handshake) *kv.Error {
	switch {
	case h.Cluster != self.Cluster:
		return kv.Errorf(kv.Denied,
			"node %d at %s belongs to cluster %s, but the node at %s belongs to cluster %s; correct --join, or use a data directory of this cluster",
			h.Node, h.Address, kv.DescribeCluster(h.Cluster), self.Address, kv.DescribeCluster(self.Cluster))
	case h.To != self.Node:
		return kv.Errorf(kv.NotFound, "expected node %d at %s, but found node %d", h.To, self.Address, self.Node)
	case h.Node == self.Node || h.Node == 0:
		return kv.Errorf(kv.Denied,
			"two nodes use node ID %d, at %s and at %s: one of the data directories is a copy; remove it",
			h.Node, h.Address, self.Address)
	case h.Support != self.Support:
		return kv.Errorf(kv.Denied,
			"node %d has a support duration of %s, but node %d has %s; configure the same value on all nodes",
			h.Node, h.Support, self.Node, self.Support)
	}
	return h.checkProtocol(self)
}

// checkProtocol returns an error if the two nodes have no protocol version in common, which means
// that one of them missed an upgrade.
func (h *Handshake) checkProtocol(self *Handshake) *kv.Error {
	switch {
	case h.Protocol < self.Oldest:
		return kv.Errorf(kv.Denied,
			"the cluster is at version %d, but the kvd of node %d at %s supports versions up to %d; start a newer kvd there",
			self.Oldest, h.Node, h.Address, h.Protocol)
	case h.Oldest > self.Protocol:
		return kv.Errorf(kv.Denied,
			"the cluster is at version %d, but the kvd of node %d at %s supports versions up to %d; start a newer kvd there",
			h.Oldest, self.Node, self.Address, self.Protocol)
	}
	return nil
}
