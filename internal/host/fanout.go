package host

import (
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// gatherWait is how long a request across partitions waits for its slowest portion. It allows for a
// round trip to the oracle between most regions. A portion that takes longer is waiting for a leader or a
// lock, and must not delay a client that may not need it.
const gatherWait = 250 * time.Millisecond

// gathering executes the portions of a request (kv.Portion) on the loops of their partitions, and
// combines their responses. The portions do not appear in the request metrics.
type gathering struct {
	whole    *kv.Submission
	loops    loops
	metrics  *requestMetrics
	portions []portion

	mu    sync.Mutex
	timer *time.Timer
	left  int   // portions without a response; 0 once the whole request has its response
	cost  int64 // memory of the rows held so far
}

// portion is the ordinary request for one kv.Portion.
type portion struct {
	kv.Submission
	request  kv.Request
	in       *gathering
	answered bool
	response *kv.Response // of a read; nil if it failed
	empty    bool         // a scan found nothing
}

// gatherAcross starts the requests of a batch that cover several partitions, and returns the others.
func gatherAcross(ls loops, metrics *requestMetrics, batch []*kv.Submission) []*kv.Submission {
	return slices.DeleteFunc(batch, func(s *kv.Submission) bool {
		all := s.Request.Portions()
		if len(all) > 0 {
			g := &gathering{whole: s, loops: ls, metrics: metrics, portions: make([]portion, len(all)), left: len(all)}
			g.start(all)
		}
		return len(all) > 0
	})
}

func (g *gathering) start(all []kv.Portion) {
	batch := make([]*kv.Submission, len(all))
	for i := range all {
		p := &g.portions[i]
		p.in = g
		p.request = requestOfPortion(g.whole.Request, &all[i])
		p.Request = &p.request
		p.Caller = p
		batch[i] = &p.Submission
	}
	g.mu.Lock()
	g.timer = time.AfterFunc(gatherWait, g.giveUp)
	g.mu.Unlock()
	g.loops.submit(batch)
}

// requestOfPortion returns the request that executes p. A scan needs only the first row or change.
func requestOfPortion(whole *kv.Request, p *kv.Portion) kv.Request {
	if whole.Read != nil {
		q := &kv.Read{Keys: p.Keys, Timestamp: whole.Read.Timestamp, ExpiryOptions: whole.Read.ExpiryOptions}
		return kv.Request{Partition: p.Partition, Read: q}
	}
	s := &kv.Scan{Span: p.Span, Timestamp: whole.Scan.Timestamp, KeysOnly: true, Keys: 1}
	if whole.Scan.Feed != nil {
		s.KeysOnly = false
		s.Keys = 0
		s.Bytes = 1
		s.Feed = &kv.Feed{After: p.After}
	}
	return kv.Request{Partition: p.Partition, Scan: s}
}

// Answer implements kv.Caller.
func (p *portion) Answer(a *kv.Response, err *kv.Error) {
	g := p.in
	g.mu.Lock()
	defer g.mu.Unlock()
	p.answered = true
	if g.left == 0 {
		return
	}
	switch s := p.request.Scan; {
	case err != nil:
	case s != nil:
		p.empty = len(a.Rows)+len(a.Changes) == 0 && a.Resume == nil && a.Timestamp == s.Timestamp
	default:
		// The rows are charged only with the whole response, so a large read is left to the client.
		g.cost += memory.ResponseCost(a)
		if g.cost <= memory.SmallBytesMax {
			p.response = a
		}
	}
	g.left--
	if g.left == 0 {
		g.timer.Stop()
		g.respond()
	}
}

// giveUp responds without the portions that are still in flight, and cancels them.
func (g *gathering) giveUp() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.left == 0 {
		return
	}
	g.left = 0
	g.respond()
	for i := range g.portions {
		if p := &g.portions[i]; !p.answered {
			g.loops.cancelSubmission(&p.Submission)
		}
	}
}

// respond combines the portions. A portion that failed or is still in flight never fails the whole
// request. For a scan it counts as not empty, and for a read it makes the whole response empty.
// Either way, the client then asks the partitions itself. g.mu must be held.
func (g *gathering) respond() {
	a := &kv.Response{}
	for i := range g.portions {
		switch p := &g.portions[i]; {
		case p.request.Scan != nil:
			a.Timestamp = p.request.Scan.Timestamp
			a.Found = append(a.Found, !p.empty)
		case p.response == nil:
			g.metrics.answer(g.whole, &kv.Response{}, nil)
			return
		default:
			a.Timestamp = p.response.Timestamp
			a.Found = append(a.Found, p.response.Found...)
			a.Rows = append(a.Rows, p.response.Rows...)
		}
	}
	g.metrics.answer(g.whole, a, nil)
}
