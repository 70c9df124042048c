package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/txn"
)

// remoteCaller receives the responses to its calls to other partitions.
type remoteCaller interface {
	// answered delivers the response to the call that was made with index i.
	answered(i int, resp *kv.Response, err *kv.Error)
}

// remoteRequest is an in-flight call to another partition.
type remoteRequest struct {
	by remoteCaller
	i  int
}

// pendingCall tracks the timeout of a call. It can remain queued after the response has arrived.
type pendingCall struct {
	token uint64
	at    kv.Instant
	more  int // remaining extensions of the timeout by callTimeout
}

// A call times out after callTimeout, plus another callTimeout for each callBytesPerTimeout of
// values that it carries. This is a backstop: the node normally fails a call much sooner, but may
// drop calls when it has too many.
const (
	callTimeout         = 5 * time.Second
	callBytesPerTimeout = 16 << 20
)

// ask sends a request to the leader of another partition, and passes the response to by.answered
// with index i. by may be nil if the response does not matter. The response may never arrive, and
// it is ignored if it arrives after the term has ended (rule A5).
func (ca *remoteRequests) ask(req *kv.Request, by remoteCaller, i int) {
	token := ca.partition.callTokens
	ca.partition.callTokens++
	if by != nil {
		ca.byToken[token] = remoteRequest{by, i}
		ca.asked.Push(pendingCall{token, ca.sink.Now(), ValueBytes(req.Prepare) / callBytesPerTimeout})
	}
	ca.sink.Call(ca.partition, token, req.Partition, req)
}

// ValueBytes returns the total size of the values in a Prepare, or 0 if q is nil.
func ValueBytes(q *kv.Prepare) (n int) {
	if q != nil {
		for i := range q.Writes {
			n += len(q.Writes[i].Value)
		}
	}
	return n
}

// tick fails the calls that have timed out, so that their callers retry them (rules F1, H7).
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
			c.by.answered(c.i, nil, kv.Errorf(kv.Timeout, "a call from partition %d received no response within %v; try again", ca.id, callTimeout))
		}
	}
}

// retrier repeats its call number i to another partition, after that call has failed.
type retrier interface{ retry(i int) }

type retry struct {
	at  kv.Instant
	who retrier
	i   int
}

// retryAfter is the delay before a failed call is retried.
const retryAfter = 100 * time.Millisecond

// retryLater schedules a call of who.retry(i) after retryAfter.
func (ca *remoteRequests) retryLater(who retrier, i int) {
	ca.retries.Push(retry{at: ca.sink.Now().Add(retryAfter), who: who, i: i})
}

// retryTick runs the retries that are due.
func (ca *remoteRequests) retryTick() {
	q, now := &ca.retries, ca.sink.Now()
	for n := q.Len(); n > 0 && q.At(0).at <= now; n-- {
		x, _ := q.Pop()
		x.who.retry(x.i)
	}
}

// retryable reports whether a call that failed with err may succeed if it is retried. Any other
// error is a rejection.
func retryable(err *kv.Error) bool {
	switch err.Kind {
	case kv.NotLeader, kv.Unavailable, kv.Timeout, kv.Closed, kv.Canceled:
		return true
	}
	return false
}

// remoteRequests tracks the leader's calls to other partitions.
type remoteRequests struct {
	*services
	byToken map[uint64]remoteRequest // in-flight calls of this term; never iterated
	asked   txn.FIFO[pendingCall]    // timeout queue; may include completed calls
	retries txn.FIFO[retry]          // scheduled retries, in time order
}

func (ds *distributed) calledKey(token uint64) kv.Key {
	var participants []mvcc.Participant
	call := ds.remote.byToken[token]
	switch by := call.by.(type) {
	case *record:
		participants = by.participants
	case *recovery:
		participants = by.participants
	case stagePart:
		participants = distributedOf(by.c).participants
	default:
		return nil
	}
	return participants[call.i].Span.Start
}
