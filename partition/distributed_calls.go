package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/txn"
)

// remoteCaller receives the responses to its calls to other partitions.
type remoteCaller interface {
	// handleResponse delivers the response to the call that was made with index i.
	handleResponse(i int, resp *kv.Response, err *kv.Error)
}

// remoteRequest is an in-flight call to another partition.
type remoteRequest struct {
	caller remoteCaller
	i      int
}

// pendingCall tracks the timeout of a call. It can remain queued after the response has arrived.
type pendingCall struct {
	token uint64
	at    kv.Instant
	more  int // remaining extensions of the timeout by callTimeout
}

// A call times out after callTimeout, plus another callTimeout for each callBytesPerTimeout of its
// CallBytes. This is a backstop: the node normally fails a call much sooner.
const (
	callTimeout         = 5 * time.Second
	callBytesPerTimeout = 16 << 20
)

// send sends a request to the leader of another partition, and passes the response to caller
// with index i. caller may be nil if the response does not matter. The response may never arrive,
// and it is ignored if it arrives after the term has ended (rule A5).
func (rr *remoteRequests) send(req *kv.Request, caller remoteCaller, i int) {
	token := rr.partition.callTokens
	rr.partition.callTokens++
	if caller != nil {
		rr.byToken[token] = remoteRequest{caller, i}
		rr.timeouts.Push(pendingCall{token, rr.sink.Now(), CallBytes(req) / callBytesPerTimeout})
	}
	rr.sink.Call(rr.partition, token, req.Partition, req)
}

// callKeyBytes is the size of a value that costs about as much to process as one more key does.
const callKeyBytes = 256

// CallBytes returns the size of a request to another partition, for its timeout. It counts the keys,
// ranges, values and conditions, and callKeyBytes for each key or range.
func CallBytes(req *kv.Request) (n int) {
	if q := req.Read; q != nil {
		for _, key := range q.Keys {
			n += callKeyBytes + len(key)
		}
	}
	if q := req.Prepare; q != nil {
		for _, m := range q.Reads {
			n += callKeyBytes + m.Bytes()
		}
		for _, s := range q.Spans {
			n += callKeyBytes + len(s.Start) + len(s.End)
		}
		for i := range q.Writes {
			w := &q.Writes[i]
			n += callKeyBytes + len(w.Key) + len(w.Value) + len(w.Expect.Value)
		}
	}
	return n
}

// tick fails the calls that have timed out, so that their callers retry them (rules F1, H7).
func (rr *remoteRequests) tick() {
	q, late := &rr.timeouts, rr.sink.Now().Add(-callTimeout)
	for q.Len() > 0 {
		x := *q.At(0)
		c, waits := rr.byToken[x.token]
		if waits && x.at > late {
			return
		}
		q.Pop()
		if waits && x.more > 0 {
			q.Push(pendingCall{x.token, rr.sink.Now(), x.more - 1})
		} else if waits {
			delete(rr.byToken, x.token)
			err := kv.Errorf(kv.Timeout,
				"a call from partition %d received no response within %v", rr.id, callTimeout).
				WithRemedy("; try again")
			c.caller.handleResponse(c.i, nil, err)
		}
	}
}

// retrier repeats its call number i to another partition, after that call has failed.
type retrier interface{ retry(i int) }

type retry struct {
	at     kv.Instant
	caller retrier
	i      int
}

// retryLater schedules a call of caller.retry(i) after retryAfter.
func (rr *remoteRequests) retryLater(caller retrier, i int) {
	rr.retries.Push(retry{at: rr.sink.Now().Add(retryAfter), caller: caller, i: i})
}

// retryTick runs the retries that are due.
func (rr *remoteRequests) retryTick() {
	q, now := &rr.retries, rr.sink.Now()
	for n := q.Len(); n > 0 && q.At(0).at <= now; n-- {
		x, _ := q.Pop()
		x.caller.retry(x.i)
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
	byToken  map[uint64]remoteRequest // in-flight calls of this term; never iterated
	timeouts txn.FIFO[pendingCall]    // timeout queue; may include completed calls
	retries  txn.FIFO[retry]          // scheduled retries, in time order
}

func (ds *distributed) calledKey(token uint64) kv.Key {
	var participants []mvcc.Participant
	call := ds.remote.byToken[token]
	switch by := call.caller.(type) {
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
