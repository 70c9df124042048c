package backup

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// stampWaitMax is the longest time for which a restore waits for the cluster's timestamps.
const stampWaitMax = time.Minute

// stamps finds the newest timestamp in the appended keys of a backup (rule N17).
type stamps struct {
	backup kv.Timestamp // no append can have created a key with a later one
	mu     sync.Mutex
	newest kv.Timestamp
}

// note looks at the value too, because a saved cursor may outlive its key.
func (s *stamps) note(x *record) {
	for _, t := range [...]kv.Timestamp{x.Key.Stamp(), kv.Key(x.Value).Stamp()} {
		if t != 0 && t <= s.backup {
			s.mu.Lock()
			s.newest = max(s.newest, t)
			s.mu.Unlock()
		}
	}
}

// awaitStamps waits until new appends sort after the restored ones, or records a loss if that would take
// too long. No worker may be running.
func (r *restorer) awaitStamps(ctx context.Context) error {
	newest := r.stamps.newest
	if newest == 0 {
		return nil
	}
	for end, noted := time.Now().Add(stampWaitMax), false; ; noted = true {
		now, err := r.newTimestampIn(ctx, []kv.Keyspace{r.journal.Keyspace}, 0)
		if err != nil || now > newest {
			return err
		}
		behind := time.Duration(newest.UnixMillis()-now.UnixMillis()+1) * time.Millisecond
		if behind > time.Until(end) {
			r.losef("this cluster's clock is %v behind the newest appended key, of %s, so readers would miss "+
				"new appends until then: correct the clock or wait, and run the same command again",
				behind.Round(time.Second), timeOf(newest))
			return nil
		}
		if !noted {
			r.notef("waiting %v until this cluster's clock has passed the newest appended key", behind)
		}
		if !r.router.Wait(ctx, min(behind, doubtPoll)) {
			return cmp.Or(context.Cause(ctx), errClosed)
		}
	}
}
