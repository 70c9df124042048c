package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// timePart records the timing that a participant reported when it acknowledged or rejected the
// Prepare or the validation. Late responses are ignored.
func (co *coordinator) timePart(c *commit, i int, resp *kv.Response, err *kv.Error) {
	t := c.timer
	if t == nil || c.phase != phasePreparing && c.phase != phaseValidating || err != nil && retryable(err) {
		return
	}
	p := partTiming(t, c, i)
	p.Elapsed = time.Duration(co.sink.Now() - t.Admitted)
	reported := reportedTiming(resp, err)
	p.Node = reported.Node
	p.Spent = reported.Spent
}

// timeStaged records the timing of a participant whose part has become durable. The reported timing
// covers both rounds.
func (co *coordinator) timeStaged(c *commit, i int, resp *kv.Response) {
	t := c.timer
	if t == nil {
		return
	}
	p := partTiming(t, c, i)
	p.Staged = time.Duration(co.sink.Now() - distributedOf(c).staging.begun)
	if reported := reportedTiming(resp, nil); reported.Node != 0 {
		p.Node = reported.Node
		p.Spent = reported.Spent
	}
}

func partTiming(t *view.Timer, c *commit, i int) *kv.PartTiming {
	for _, p := range c.req.Parts[len(t.Spent.Parts):] {
		t.Spent.Parts = append(t.Spent.Parts, kv.PartTiming{Partition: p.Partition})
	}
	return &t.Spent.Parts[i]
}

// addTiming sets the partition in the error that ends a Prepare, and attaches the time spent so
// far.
func (p *prepared) addTiming(err *kv.Error) {
	err.Partition = p.in.id
	if p.phase == preparing && p.task == nil {
		p.timer.End(p.in.sink.Now(), view.Waiting)
	}
	err.Timing = p.timer.Timing()
}

// reportedTiming returns the timing in a response or error, or the zero value if there is none.
func reportedTiming(resp *kv.Response, err *kv.Error) (reported kv.Timing) {
	switch {
	case err != nil && err.Timing != nil:
		return *err.Timing
	case err == nil && resp != nil && resp.Timing != nil:
		return *resp.Timing
	}
	return reported
}
