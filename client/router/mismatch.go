package router

import (
	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
)

// A node whose TLS does not fit the client's is unavailable, as one is that is down: others may serve. But if that is so with most
// nodes and none answers, the mistake is the client's or the whole cluster's, and waiting for the deadline would only hide it.

// mismatchMark is the What of the error of one such node.
const mismatchMark = "tls"

func mismatchError(message string) *kv.Error {
	return &kv.Error{Kind: kv.Unavailable, What: mismatchMark, Message: message}
}

// whyNotConnected is the error of a link whose connection for gRPC is not ready.
func (l *link) whyNotConnected() *kv.Error {
	if m := l.mismatch.Load(); m != nil {
		return mismatchError(m.Message)
	}
	return notConnected(l.address, nil)
}

// markEncryptedOnly makes a mismatch of a node's refusal of a plain connection, and leaves other errors as they are.
func markEncryptedOnly(address string, e *kv.Error) *kv.Error {
	if e.Message == certs.EncryptedOnly {
		return mismatchError(address + ": " + e.Message)
	}
	return e
}

// mismatches are those of one round over all nodes.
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

// final is the error that ends the call; nil: it is worth trying again.
func (m *mismatches) final() *kv.Error {
	if 2*m.found <= m.asked {
		return nil
	}
	return kv.Errorf(kv.Denied, "%s", m.last.Message)
}
