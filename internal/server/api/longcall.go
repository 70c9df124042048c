package api

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

const (
	// pollBytes is the memory of one long poll in flight, which is mostly a goroutine's stack. A
	// watch has one for each partition.
	pollBytes = 8 << 10
	// standingBytesMax is the most that a call buffers in class memory.Standing.
	standingBytesMax = 4 << 20
	// A call ends once at least failuresMax attempts in a row have failed, for longer than a request
	// may take. The node may be cut off, and its caller cannot tell that from a quiet range.
	failuresMax = 3
)

// lasting is the state of a stream, or of a call that waits for its turn. Such a call never waits
// for memory, because it already holds some (rule M4). It fails instead, and its caller resumes.
type lasting struct {
	cancel context.CancelCauseFunc

	fixed, request, polling memory.Charge

	mu    sync.Mutex
	polls map[*pass]struct{}
	// small and large are charged for the responses that the gate has passed and the call has not
	// sent yet. base is the part of them that the call keeps between long polls.
	small, large memory.Charge
	base         int64
	ended        bool

	failures     int // attempts since the last response
	failingSince time.Time
}

func newLasting(b *memory.Budget) *lasting {
	return &lasting{
		fixed: b.Open(memory.Standing), request: b.Open(memory.Standing), polling: b.Open(memory.Standing),
		small: b.Open(memory.Standing), large: b.Open(memory.Bulk), polls: map[*pass]struct{}{},
	}
}

func (l *lasting) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	for _, c := range []*memory.Charge{&l.fixed, &l.request, &l.polling, &l.small, &l.large} {
		c.Release()
	}
}

// keep charges the call's request.
func (l *lasting) keep(bytes int) *kv.Error {
	if err := checkLastingRequest(bytes); err != nil {
		return err
	}
	l.request.Release()
	return l.request.Grow(2 * int64(bytes))
}

func checkLastingRequest(bytes int) *kv.Error {
	if bytes > LastingRequestBytesMax {
		return kv.LimitError("bytes of the request of a stream or a wait", LastingRequestBytesMax,
			int64(bytes), "use shorter keys and names")
	}
	return nil
}

// beginPoll registers a long poll, or cancels the call if there is no memory for it.
func (l *lasting) beginPoll(p *pass) *kv.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return kv.Errorf(kv.Canceled, "the call has ended")
	}
	if p.permit.Request.Revisioned != nil { // the client has consumed its earlier responses
		l.shrink(l.base)
	}
	if err := l.polling.Grow(pollBytes); err != nil {
		l.cancel(err)
		return err
	}
	l.polls[p] = struct{}{}
	return nil
}

// endAttempt is called when any attempt of the call is over.
func (l *lasting) endAttempt(p *pass) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.polls, p)
	l.polling.Shrink(pollBytes * int64(len(l.polls)))
	l.failures++
	switch {
	case p.answered:
		l.failures = 0
	case l.failures == 1:
		l.failingSince = time.Now()
	case l.failures >= failuresMax && time.Since(l.failingSince) > kv.RequestTimeoutDefault:
		l.cancel(errCutOff)
	}
}

var errCutOff = kv.Errorf(kv.Unavailable, "this node has not reached a partition's leader for %v: continue at another node", kv.RequestTimeoutDefault)

// recheck returns an error if rights no longer allow the call's long polls.
func (l *lasting) recheck(rights *access.Rights) *kv.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p := range l.polls {
		// Unavailable means that the keyspace was dropped, which the poll itself will report.
		if err := rights.Recheck(p.permit); err != nil && err.Kind == kv.Denied {
			return err
		}
	}
	return rights.Known()
}

// streamCost adds a third copy to the cost of rows in a response. Besides a page and its encoding, a
// stream holds the client library's copy of the rows, or the page that a scan has prefetched.
func streamCost(cost int64) int64 { return cost + cost/2 }

// receive charges a response, or cancels the call if there is no memory for it.
func (l *lasting) receive(a *kv.Response) *kv.Error {
	cost := streamCost(memory.ResponseCost(a))
	l.mu.Lock()
	defer l.mu.Unlock()
	if cost == 0 || l.ended || l.small.Bytes()+cost <= standingBytesMax && l.small.Grow(cost) == nil {
		return nil
	}
	err := l.large.Grow(cost)
	if err != nil {
		l.cancel(err)
	}
	return err
}

func (l *lasting) buffered() int64 { return l.small.Bytes() + l.large.Bytes() }

// sent releases the memory of rows that have been sent.
func (l *lasting) sent(cost int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shrink(max(l.buffered()-streamCost(cost), 0))
}

// caughtUp releases the memory of all responses, except for the bytes that the call keeps.
func (l *lasting) caughtUp(kept int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.base = kept
	l.shrink(kept)
}

// shrink reduces the charge for responses. l.mu must be held.
func (l *lasting) shrink(to int64) {
	l.large.Shrink(max(to-l.small.Bytes(), 0))
	l.small.Shrink(to)
}
