package host

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/internal/dial"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// callPeer makes one call on a connection of its own, with the TLS settings of n. If those settings are
// why it fails, the error is a *certs.Mismatch.
func (n *Network) callPeer(ctx context.Context, call lifecycle.Call, send func(context.Context, peerpb.PeerClient) error) error {
	ctx, cancel := dial.WithTimeout(ctx, call.Address, call.Timeout)
	defer cancel()
	var mismatch atomic.Pointer[certs.Mismatch]
	conn, err := dialPeer(call.Address, n.Dialer().Credentials(call.Address, mismatch.Store))
	if err != nil {
		return err
	}
	defer conn.Close()
	err = send(ctx, peerpb.NewPeerClient(conn))
	if m := mismatch.Load(); err != nil && m != nil {
		return m
	}
	if status.Convert(err).Message() == certs.EncryptedOnly {
		return &certs.Mismatch{Message: certs.EncryptedOnly}
	}
	return err
}
