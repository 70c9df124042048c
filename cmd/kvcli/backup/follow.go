package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/cmd/kvcli/internal/blob"
	"github.com/kvd-db/kvd/kv"
)

// Schedule configures Follow. The zero value is valid.
type Schedule struct {
	// Keep is how far back every point stays restorable. 0 means that nothing is deleted.
	Keep time.Duration

	// These override the defaults in tests.
	tick     time.Duration
	logBytes int64
}

// The intervals of a follower, in ticks.
const (
	tickDefault   = time.Second // how often the cluster is asked for changes
	quietTicks    = 5           // how often a segment is written if nothing changes
	reportTicks   = 2
	takeoverTicks = 3 * quietTicks // how long the log must stand still before a standby continues it
	upkeepTicks   = 60
	// holdTicks limits how long a follower that cannot write suspends automatic compaction.
	holdTicks = 3600
)

// follower holds the state of Follow that outlasts its sessions.
type follower struct {
	cluster
	Schedule
	dest     blob.Dir
	appended time.Time // when this process last wrote a segment
	watched  time.Time // when this process last listed the log on standby
	asking   time.Time // since when the follower has waited for a timestamp; zero if it does not wait
	outage   outage    // not yet in the log
	broken   int64     // the newest chain that cannot be continued
	hold     *router.Hold
	progress atomic.Pointer[progress] // nil until a session has advanced, and on standby
}

type progress struct {
	when       time.Time
	restorable kv.Timestamp // 0 until the chain has a full backup
	catalog    *manifest
}

// errOvertaken ends a session if another follower has written its segment first, or has begun a
// newer chain.
var errOvertaken = errors.New("another follower has continued the log")

var errClosed error = kv.Errorf(kv.Closed, "the connection to the cluster was closed")

// Follow appends every committed change of a cluster to dest until ctx ends, and then returns nil.
// It takes full backups as needed, and deletes what the schedule no longer keeps. It continues where
// an earlier follower stopped, and stands by while another one is at work. It retries every failure
// that may pass, and reports it through o.Note.
func Follow(ctx context.Context, r *router.Router, dest string, s Schedule, o Options) (err error) {
	o.Progress = nil
	s.tick, s.logBytes = cmp.Or(s.tick, tickDefault), cmp.Or(s.logBytes, logBytesDefault)
	f := &follower{cluster: cluster{newRun(o), r}, Schedule: s}
	if f.dest, err = f.open(dest); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	var signals sync.WaitGroup
	signals.Go(func() { f.signal(running) })
	defer func() { stop(); signals.Wait(); f.hold.Release() }()
	for err = f.checkDestination(ctx); err == nil && ctx.Err() == nil; {
		x := &tail{follower: f}
		err = f.recover(ctx, x, x.run(ctx))
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

var followerName = regexp.MustCompile(`^(chain-\d+/|probe-.*)$`)

// checkDestination rejects a directory with other contents, and warns of a server that does not
// create objects conditionally.
func (f *follower) checkDestination(ctx context.Context) error {
	if chains, err := chainsIn(ctx, f.dest); err != nil {
		return err
	} else if len(chains) == 0 {
		if err := checkEmpty(ctx, f.dest, followerName); err != nil {
			return err
		}
	}
	name := fmt.Sprintf("probe-%016x", rand.Uint64())
	if err := f.dest.Create(ctx, name, []byte("1")); err != nil {
		return err
	}
	if err := f.dest.Create(ctx, name, []byte("2")); err == nil {
		f.notef("warning: the server of %s ignores If-None-Match: never run two followers on it", f.dest)
	}
	if err := f.dest.Remove(ctx, name); err != nil {
		f.notef("warning: the log cannot be packed or pruned: %s", kv.AsError(err).Message)
	}
	return nil
}

// recover handles the error that ended a session, and returns it if it is permanent.
func (f *follower) recover(ctx context.Context, x *tail, err error) error {
	kind, text := kv.KindOf(err), kv.AsError(err).Message
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, errOvertaken):
		f.standBy(ctx, x.chain)
	case kind == kv.TooOld && x.last.Last >= 0:
		f.notef("the log has fallen behind the retention: %s; chain %d ends at %v, and a new chain begins with a full backup", text, x.chain.number, x.last.To)
		f.broken = x.chain.number
	case slices.Contains([]kv.Kind{kv.Exists, kv.TooNew, kv.Closed}, kind):
		return err
	case (kind == kv.Denied || kind == kv.Invalid) && min(time.Since(f.appended), time.Since(f.watched)) > f.RetryFor:
		// A server that has just restarted may refuse credentials that worked a moment ago.
		return err
	default:
		f.notef("the log is not advancing, and the follower will try again: %s", text)
		f.router.Wait(ctx, f.tick)
	}
	return nil
}

// standBy waits until the log of a chain stands still.
func (f *follower) standBy(ctx context.Context, c *logChain) {
	f.notef("another follower is writing to %s: standing by", f.dest)
	f.progress.Store(nil)
	f.hold.Release()
	type position struct{ chain, segment int64 }
	for last := (position{}); ; {
		chains, err := chainsIn(ctx, f.dest)
		if len(chains) > 0 {
			c = chains[len(chains)-1]
		}
		if err != nil || c.listLog(ctx) != nil || len(c.log) == 0 {
			return // the next session reports the error
		}
		f.watched = time.Now()
		now := position{c.number, c.log[len(c.log)-1].last}
		if now == last || !f.router.Wait(ctx, takeoverTicks*f.tick) {
			return
		}
		last = now
	}
}

// signal reports the newest restorable point to the cluster. While the log is stalled, it also
// suspends automatic compaction, as the GC hold does for timestamps.
func (f *follower) signal(ctx context.Context) {
	var reported kv.Timestamp
	for f.router.Wait(ctx, reportTicks*f.tick) {
		p := f.progress.Load()
		if p == nil {
			continue
		}
		if p.restorable > reported {
			f.report(ctx, kv.BackupReport{Destination: absolute(f.dest), Restorable: p.restorable, Continuous: true})
			reported = p.restorable
		}
		for _, k := range p.catalog.Keyspaces {
			if stalled := time.Since(p.when) / f.tick; stalled >= reportTicks && stalled < holdTicks && k.History != nil && !k.History.Keep.Off() {
				within, cancel := context.WithTimeout(ctx, kv.CompactionHold/5)
				_, _ = f.router.Revised(within, k.definition(), &kv.Revised{State: &kv.StateQuery{Hold: true}})
				cancel()
			}
		}
	}
}
