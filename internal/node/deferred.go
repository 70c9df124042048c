package node

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// deferredSendsMax is the number of deferred messages at which all of them are sent.
const deferredSendsMax = 256

// sendDeferred queues a message that no request waits for. It is sent with the next other message
// to the same node, or at the next slow tick (about every 50 ms). Sending it alone would cost both
// nodes an event-loop iteration and system calls.
func (l *loop) sendDeferred(to kv.NodeID, m Message) {
	if to == l.id.Node {
		l.send(to, m)
		return
	}
	l.deferred.Add(l.now, Send{To: to, Message: m})
	if len(l.deferred.Items) >= deferredSendsMax {
		l.releaseAllSends()
	}
}

// releaseSends releases the deferred messages to nodes that are being sent other messages anyway.
func (l *loop) releaseSends() {
	if len(l.deferred.Items) == 0 {
		return
	}
	others := l.out.Sends
	l.out.Sends = l.deferred.Release(l.out.Sends, func(s Send) bool {
		return slices.ContainsFunc(others, func(o Send) bool { return o.To == s.To })
	})
}

func (l *loop) releaseAllSends() { l.out.Sends = l.deferred.ReleaseAll(l.out.Sends) }
