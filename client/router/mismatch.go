package router

import (
	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
)

// A node whose TLS settings do not match the client's is treated as unavailable, because other
// nodes may still work. If most nodes mismatch and none responds, however, the client or the whole
// cluster is misconfigured. The call then fails immediately, since waiting for the deadline would
// hide the cause.

// mismatchMark is the What field of the error for a node with mismatched TLS settings.
const mismatchMark = "tls"

func mismatchError(message string) *kv.Error {
	return &kv.Error{Kind: kv.Unavailable, What: mismatchMark, Message: message}
}

// whyNotConnected returns the error for a link whose gRPC connection is not ready.
func (l *link) whyNotConnected() *kv.Error {
	if m := l.mismatch.Load(); m != nil {
		return mismatchError(m.Message)
	}
	return notConnected(l.address, nil)
}

// markEncryptedOnly converts a node's rejection of a plaintext connection into a mismatch error. It
// returns other errors unchanged.
func markEncryptedOnly(address string, e *kv.Error) *kv.Error {
	if e.Message == certs.EncryptedOnly {
		return mismatchError(address + ": " + e.Message)
	}
	return e
}

// mismatches counts the TLS mismatches in one pass over all nodes.
type mismatches struct {
	asked, found int
	last         *kv.Error
}

func (m *mismatches) note(e *kv.Error) {
	if m.asked++; e.What == mismatchMark {
		m.found++
		m.last = e
	}
}

// final returns a permanent error if most nodes mismatched, or nil if the call should be retried.
func (m *mismatches) final() *kv.Error {
	if 2*m.found <= m.asked {
		return nil
	}
	return kv.Errorf(kv.Denied, "%s", m.last.Message)
}
