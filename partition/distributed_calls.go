package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// remoteAsker is who asked another partition something.
type remoteCaller interface {
	// answered brings the answer to the call that was made with i.
	answered(i int, resp *kv.Response, err *kv.Error)
}

// remoteRequest is a question to another partition that is under way.
type remoteRequest struct {
	by remoteCaller
	i  int
}

// asked is a call whose answer is waited for, or has come.
type pendingCall struct {
	token uint64
	at    kv.Instant
	more  int // how often it is waited for callMax once more
}

// callMax is how long an answer is waited for, and again for each callBytes that the call holds. The world gives a call up much
// sooner, but it may have so many that it loses some.
const (
	callTimeout         = 5 * time.Second
	callBytesPerTimeout = 16 << 20
)

// ask calls the leader of another partition; by may be nil if the answer does not matter. It may never
// come, or after the term, when it concerns nobody (rule A5).
func (ca *remoteRequests) ask(req *kv.Request, by remoteCaller, i int) {
	token := ca.partition.callTokens
	ca.partition.callTokens++
	if by != nil {
		ca.byToken[token] = remoteRequest{by, i}
		ca.asked.Push(pendingCall{token, ca.sink.Now(), ValueBytes(req.Prepare) / callBytesPerTimeout})
	}
	ca.sink.Call(ca.partition, token, req.Partition, req)
}

// ValueBytes is how many bytes of values a Prepare holds, 0 if there is none.
func ValueBytes(q *kv.Prepare) (n int) {
	if q != nil {
		for i := range q.Writes {
			n += len(q.Writes[i].Value)
		}
	}
	return n
}

// tick gives up the calls whose answers do not come: who has asked asks again (rules F1, H7).
func (ca *remoteRequests) tick() {
	q, late := &ca.asked, ca.sink.Now().Add(-callTimeout)
	for q.Len() > 0 {
		x := *q.At(0)
		c, waits := ca.byToken[x.token]
		if waits && x.at > late {
			return
		}
		q.Pop()
		if waits && x.more > 0 {
			q.Push(pendingCall{x.token, ca.sink.Now(), x.more - 1})
		} else if waits {
			delete(ca.byToken, x.token)
			c.by.answered(c.i, nil, kv.Errorf(kv.Timeout, "no answer came to a call of partition %d within %v: try again", ca.id, callTimeout))
		}
	}
}

// retrier does something again that did not work.
type retrier interface{ retry(i int) }

type retry struct {
	at  kv.Instant
	who retrier
	i   int
}

// retryAfter is how long a call that did not get through waits to be made again.
const retryAfter = 100 * time.Millisecond

// later lets who try again after a while.
func (ca *remoteRequests) retryLater(who retrier, i int) {
	ca.retries.Push(retry{at: ca.sink.Now().Add(retryAfter), who: who, i: i})
}

// retryTick does what is due.
func (ca *remoteRequests) retryTick() {
	q, now := &ca.retries, ca.sink.Now()
	for n := q.Len(); n > 0 && q.At(0).at <= now; n-- {
		x, _ := q.Pop()
		x.who.retry(x.i)
	}
}

// passing reports whether a call may succeed if it is made again; otherwise it was refused.
func retryable(err *kv.Error) bool {
	switch err.Kind {
	case kv.NotLeader, kv.Unavailable, kv.Timeout, kv.Closed, kv.Canceled:
		return true
	}
	return false
}

// remoteRequests are what other partitions are being asked.
type remoteRequests struct {
	*services
	byToken map[uint64]remoteRequest // of this term; never iterated
	asked   txn.FIFO[pendingCall]    // the same, and answered ones between them, by time
	retries txn.FIFO[retry]          // by time
}
