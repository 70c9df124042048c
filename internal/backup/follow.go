package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/internal/router"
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
	appended time.Time   // when this process last wrote a segment
	watched  time.Time   // when this process last listed the log on standby
	asking   time.Time   // since when the follower has waited for a timestamp; zero if it does not wait
	outage   outage      // not yet in the log
	broken   int64       // the newest chain that cannot be continued
	stopping atomic.Bool // the follower has been told to stop, and is storing the last writes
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
var errOvertaken = errors.New("another backup process has continued the log")

var errClosed error = kv.Errorf(kv.Closed, "the connection to the cluster was closed")

// Follow appends every committed change of a cluster to dest until ctx ends. It then returns nil as
// soon as every write that was acknowledged by that time can be restored, or an error if this takes
// longer than twice o.Timeout.
//
// It takes full backups as needed, and deletes what the schedule no longer keeps. It continues where
// an earlier follower stopped, and stands by while another one is at work. It retries every failure
// that may pass, and reports it through o.Note.
func Follow(ctx context.Context, r *router.Router, dest string, s Schedule, o Options) (err error) {
	o.Progress = nil
	s.tick = cmp.Or(s.tick, tickDefault)
	s.logBytes = cmp.Or(s.logBytes, logBytesDefault)
	r.EndWhenReplaced() // rule N10
	f := &follower{cluster: cluster{newRun(o), r}, Schedule: s}
	if f.dest, err = f.open(dest); err != nil {
		return err
	}
	// The sessions must outlive ctx, because they store the last writes for which finish waits.
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	var background sync.WaitGroup
	background.Go(func() { f.signal(running) })
	background.Go(func() {
		select {
		case <-ctx.Done():
			stop(f.finish(running))
		case <-running.Done():
		}
	})
	stop(f.sessions(running))
	background.Wait()
	f.hold.Abandon() // for the next follower
	if err := context.Cause(running); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}

// sessions follows the cluster until ctx ends or a failure is permanent.
func (f *follower) sessions(ctx context.Context) error {
	if chains, err := chainsIn(ctx, f.dest); err != nil {
		return err
	} else if len(chains) == 0 {
		if err := checkEmpty(ctx, f.dest, chainName); err != nil {
			return err
		}
	}
	release, err := f.claim(ctx)
	if err != nil {
		return err
	}
	defer release()
	for err == nil && ctx.Err() == nil {
		x := &tail{follower: f}
		err = f.recover(ctx, x, f.orReplaced(x.run(ctx)))
	}
	return err
}

// claim claims the destination. If that is full, it prunes it and tries again for RetryFor, because
// a server may take a while to notice the free space.
func (f *follower) claim(ctx context.Context) (release func(), _ error) {
	var x *tail
	for began := time.Now(); ; {
		release, err := f.dest.Claim(ctx, f.SoleWriter, f.notef)
		if kv.KindOf(err) != kv.DiskFull {
			return release, err
		} else if f.Keep == 0 || x != nil && time.Since(began) >= f.RetryFor {
			return nil, kv.Errorf(kv.DiskFull, "%s; a shorter --keep deletes old backups", kv.AsError(err).Message)
		}
		if x == nil {
			f.notef("%s; deleting what --keep does not cover", kv.AsError(err).Message)
			x = &tail{follower: f}
			if err := x.attach(ctx); err != nil { // only the cluster that the log follows may prune it
				return nil, err
			}
			x.upkeep.makeRoom(ctx, err)
			began = time.Now()
		} else if !f.router.Wait(ctx, f.tick) {
			return nil, cmp.Or(context.Cause(ctx), errClosed)
		}
	}
}

var errStopped = errors.New("the backup process has stored the last writes")

// finish returns errStopped once the present can be restored, whichever follower has stored it
// (rule N11). With the default timeout, it gives up before Kubernetes kills a pod, after 30 s.
func (f *follower) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*f.Timeout)
	defer cancel()
	f.stopping.Store(true)
	now, err := f.present(ctx)
	for covered := false; err == nil; {
		covered, err = f.covers(ctx, now)
		if covered {
			return errStopped
		} else if err == nil && !f.router.Wait(ctx, f.tick/4) {
			err = errors.New("the log has not reached the present, or its first full backup is not complete")
		}
	}
	return kv.Errorf(kv.Timeout, "stopping, although the last writes may be missing in %s (%s): start the backup process again to store them", f.dest, kv.AsError(err).Message)
}

// covers reports whether a point after a timestamp can be restored, and if so tells the cluster.
func (f *follower) covers(ctx context.Context, at kv.Timestamp) (bool, error) {
	chains, err := chainsIn(ctx, f.dest)
	if err != nil || len(chains) == 0 {
		return false, err
	}
	all, err := f.intervals(ctx, chains[len(chains)-1:])
	if err != nil || len(all) == 0 || all[len(all)-1].To <= at {
		return false, err
	}
	tip, err := chains[len(chains)-1].tip(ctx)
	if err != nil || tip == nil {
		return false, err
	}
	if _, err := f.locate(ctx, 0, tip.moment()); err != nil {
		return false, err
	}
	f.report(ctx, kv.BackupReport{Destination: absolute(f.dest), Restorable: all[len(all)-1].To, Continuous: true})
	return true, nil
}

// recover handles the error that ended a session, and returns it if it is permanent.
//
// A refusal of the credentials is permanent at once if this process has neither written nor watched
// the log, because both times are then zero. Otherwise it is retried for RetryFor.
func (f *follower) recover(ctx context.Context, x *tail, err error) error {
	kind, text := kv.KindOf(err), kv.AsError(err).Message
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, errOvertaken):
		f.standBy(ctx, x.chain)
	case isUpgrade(err):
		f.notef("chain %d ends at %v, because the cluster was upgraded", x.chain.number, x.last.To)
	case kind == kv.TooOld && x.last.Last >= 0:
		f.notef("the log has fallen behind the retention: %s; chain %d ends at %v, and a new chain begins with a full backup", text, x.chain.number, x.last.To)
		f.broken = x.chain.number
	case slices.Contains([]kv.Kind{kv.Exists, kv.TooNew, kv.Closed}, kind):
		return err
	case (kind == kv.Denied || kind == kv.Invalid) && min(time.Since(f.appended), time.Since(f.watched)) > f.RetryFor:
		// A server that has just restarted may refuse credentials that worked a moment ago.
		return err
	default:
		f.notef("the log is not advancing, and the backup process will try again: %s", text)
		if x.upkeep != nil {
			x.upkeep.makeRoom(ctx, err)
		}
		f.router.Wait(ctx, f.tick)
	}
	return nil
}

// standBy waits until the log of a chain stands still.
func (f *follower) standBy(ctx context.Context, c *logChain) {
	f.notef("another backup process is writing to %s: standing by", f.dest)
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
		if now == last {
			return
		}
		// A standby that is stopping waits only until the other follower's next segment is overdue.
		for i := 0; i < takeoverTicks && (i <= quietTicks || !f.stopping.Load()); i++ {
			if !f.router.Wait(ctx, f.tick) {
				return
			}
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
			if stalled := time.Since(p.when) / f.tick; stalled >= reportTicks && stalled < holdTicks &&
				k.History != nil && !k.History.Keep.Off() {
				within, cancel := context.WithTimeout(ctx, kv.CompactionHold/5)
				_, _ = f.router.Revisioned(within, k.definition(),
					&kv.RevisionedRequest{State: &kv.StateQuery{Hold: true}})
				cancel()
			}
		}
	}
}
