package router

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

// A node whose TLS settings do not match the client's is treated as unavailable, because other
// nodes may still work. If most nodes mismatch and none responds, however, the client or the whole
// cluster is misconfigured. The call then fails immediately, since waiting for the deadline would
// hide the cause. The same holds for an address that serves etcd's API instead of kvd's.

// mismatchMark is the What field of the error for a node with mismatched TLS settings.
const mismatchMark = "tls"

func mismatchError(message string) *kv.Error {
	return (&kv.Error{Kind: kv.Unavailable, What: mismatchMark}).WithMessage("%s", message)
}

// etcdPortMark is the What field of the error for an address that serves etcd's API.
const etcdPortMark = "etcd port"

func etcdPortError(address string) *kv.Error {
	return (&kv.Error{Kind: kv.Unavailable, What: etcdPortMark}).WithMessage("%s is an etcd port", address).
		WithRemedy(": use etcdctl or an etcd client there, or connect to the address in the node's --listen, which is %s by default",
			kv.AddressDefault)
}

// servesEtcd reports whether the address implements a harmless method of etcd's API. A denial
// counts, because it shows that the method exists.
func (l *link) servesEtcd(ctx context.Context) bool {
	err := l.conn.Invoke(identity.Unverified(ctx), "/etcdserverpb.Cluster/MemberList",
		&emptypb.Empty{}, &emptypb.Empty{})
	return status.Code(err) != codes.Unimplemented && status.Code(err) != codes.Unavailable && ctx.Err() == nil
}

// whyNotConnected returns the error for a link whose gRPC connection is not ready.
func (l *link) whyNotConnected() *kv.Error {
	if m := l.mismatch.Load(); m != nil {
		return mismatchError(m.Message)
	}
	return l.route.explain(notConnected(l.address, nil))
}

// markEncryptedOnly converts a node's rejection of a plaintext connection into a mismatch error. It
// returns other errors unchanged.
func markEncryptedOnly(address string, e *kv.Error) *kv.Error {
	if e.Message == certs.EncryptedOnly {
		return mismatchError(address + ": " + e.Message)
	}
	return e
}

// mismatches counts the TLS mismatches and etcd ports in one pass over all nodes, and separately the
// nodes of other clusters.
type mismatches struct {
	asked, found, foreign int
	last, lastForeign     *kv.Error
}

func (m *mismatches) note(e *kv.Error) {
	m.asked++
	if e.What == mismatchMark || e.What == etcdPortMark {
		m.found++
		m.last = e
	} else if e.What == identity.Mark {
		m.foreign++
		m.lastForeign = e
	}
}

// explain adds an earlier mismatch to the last error of a call. The addresses are tried in random order,
// so that error alone would often hide the cause.
func (m *mismatches) explain(last *kv.Error) *kv.Error {
	earlier := cmp.Or(m.last, m.lastForeign)
	if earlier == nil || earlier.What == last.What {
		return last
	}
	return last.WithMessage("%s; before that: %s", last.Quote(), earlier.Quote())
}

// final returns a permanent error if most nodes mismatched, or nil if the call should be retried.
func (m *mismatches) final() *kv.Error {
	if 2*m.found <= m.asked {
		return nil
	}
	if m.last.What == etcdPortMark {
		return kv.Errorf(kv.Invalid, "%s", m.last.Quote())
	}
	return kv.Errorf(kv.Denied, "%s", m.last.Quote())
}
