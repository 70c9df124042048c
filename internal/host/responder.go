package host

import (
	"sync"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// responder delivers batches of an event loop's responses, and records them in the metrics, on a
// goroutine of its own. That work would take a tenth of a busy loop's time.
type responder struct {
	work  *queue[response] // nil unless the goroutine runs
	batch []response       // reused by the loop
}

type response struct {
	to   *kv.Submission
	resp *kv.Response
	err  *kv.Error
}

// responderBatchMin is the number of responses from which waking the responder costs less than
// delivering them.
const responderBatchMin = 6

// start starts the goroutine. stop returns once it has delivered all queued responses.
func (r *responder) start(loop int, metrics *requestMetrics) (stop func()) {
	r.work = newQueue[response]()
	var running sync.WaitGroup
	running.Go(func() {
		labelLoop(loop)
		r.run(metrics)
	})
	return func() {
		r.work.close()
		running.Wait()
	}
}

func (r *responder) run(metrics *requestMetrics) {
	for batch, ok := r.work.take(nil); ok; batch, ok = r.work.take(batch[:0]) {
		for _, x := range batch {
			metrics.answer(x.to, x.resp, x.err)
		}
		clear(batch)
	}
}

// respond sends the responses of an iteration, and releases their requests.
func (l *loop) respond(replies []node.Reply) {
	r := &l.responder
	for _, x := range replies {
		switch c := l.requests.get(uint64(x.ID)); {
		case c == nil:
		// The memory of a charged result must stay charged until the caller has it.
		case len(replies) < responderBatchMin || r.work == nil || c.submission == nil || c.charge != nil:
			l.answer(c, x.Response, nil, x.Err)
		default:
			first := c.answered.CompareAndSwap(false, true)
			if first {
				r.batch = append(r.batch, response{c.submission, x.Response, x.Err})
			}
			l.requests.end(c)
		}
	}
	if len(r.batch) > 0 {
		r.work.put(r.batch...)
		clear(r.batch)
		r.batch = r.batch[:0]
	}
}
