package host

import (
	"time"

	"github.com/kvd-db/kvd/internal/overtake"
	"github.com/kvd-db/kvd/internal/pace"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// largeApplyBytes is the size from which a batch of committed entries is applied in steps, so that
// other partitions can overtake it (rule S16). A smaller batch takes about as long as a few syncs
// of the log.
const largeApplyBytes = 8 << 20

func classifyApply(a *node.Apply) (overtake.Kind, kv.PartitionID) { return a.Order(largeApplyBytes) }

func (a *applier) admit(work []*node.Apply) []*node.Apply {
	work = a.line.Admit(work)
	a.held.Store(a.line.Bytes())
	return work
}

// applyLarge applies the queued batches of at least largeApplyBytes, and the work that waited for
// them. It applies them in steps, and between steps applies the entries of other partitions on the
// same goroutine. It returns false if the applier must stop.
func (a *applier) applyLarge() bool {
	for large, due := a.line.Start(); due; large, due = a.line.Start() {
		ok := true
		others := func() { ok = ok && a.apply(a.admit(a.work.poll()), nil) }
		sleep := pace.Sleeper(a.end)
		p := pace.Stage(func(d time.Duration) {
			for until := time.Now().Add(d); time.Now().Before(until) && !a.ended(); others() {
				sleep(time.Millisecond)
			}
		})
		pause := func() {
			p.Pause()
			others()
			p.Begin(0)
		}
		if !a.apply([]*node.Apply{large}, pause) || !ok {
			return false
		}
		waiting := a.line.Finish()
		if a.held.Store(a.line.Bytes()); !a.apply(waiting, nil) {
			return false
		}
	}
	return true
}

// load returns the size of the committed entries that are queued for the engine or being applied.
func (a *applier) load() int64 { return a.work.load() + a.held.Load() }
