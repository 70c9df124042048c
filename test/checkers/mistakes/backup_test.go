package mistakes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// exitConflict is kvcli's exit code for a destination with another history.
const exitConflict = 4

// follower is kvcli backup --follow.
type follower struct {
	process             *process
	destination, target string
	prunes              bool
}

// backup is verified at the end of the run, when the ledger knows the outcomes of the writes.
type backup struct {
	name     string    // the directory, unless it is a snapshot
	snapshot state     // the contents of a snapshot from an etcd port
	promised time.Time // the newest point has every write that was acknowledged before
	sample   bool      // earlier points are restored too
}

func (r *run) newDestination() {
	r.follower = follower{destination: r.newPath("backup"), prunes: r.oneIn(3)}
	r.resumeFollower()
}

func (r *run) startFollower() {
	f := &r.follower
	args := []string{"backup", "--follow", f.destination}
	if f.prunes {
		args = append(args, "--keep=10s")
	}
	r.note("kvcli %s", strings.Join(args, " "))
	f.process, f.target = r.spawnCLI("follower", r.peers(), args...), r.peers()
}

// toggleFollower stops the follower, starts it, or does both.
func (r *run) toggleFollower() {
	f, signal, restart := &r.follower, pick(r, []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGKILL}), r.oneIn(2)
	if !f.process.running() {
		r.startFollower()
		return
	}
	if promised := r.stopFollower(signal); !promised.IsZero() && r.detour == nil {
		b := backup{name: r.newPath("stopped-backup"), promised: promised}
		r.must(os.CopyFS(b.name, os.DirFS(f.destination)))
		r.backups = append(r.backups, b)
	}
	if restart {
		r.startFollower()
	}
}

// stopFollower returns the time of the signal if the follower exits with code 0.
func (r *run) stopFollower(s syscall.Signal) (promised time.Time) {
	signaled := time.Now()
	code := r.end(r.follower.process, s)
	r.note("stop the follower with signal %d: exit code %d", s, code)
	if code != 0 {
		return time.Time{}
	}
	return signaled
}

// resumeFollower waits until the backup has caught up with the repaired cluster. A new process may
// refuse the destination only after a rollback that the cluster itself could not detect.
func (r *run) resumeFollower() {
	f, began, restarted := &r.follower, time.Now(), false
	if f.process.running() && f.target != r.peers() {
		r.stopFollower(syscall.SIGKILL)
		f.process = nil
	}
	r.await("the backup to catch up", func(context.Context) error {
		if !f.process.running() {
			if f.process != nil {
				r.note("the follower has ended with %v", f.process.exit())
			}
			if restarted && f.process.State().ExitCode() == exitConflict {
				if r.detour == nil && len(r.unwitnessed()) == 0 {
					r.fail("the follower refuses its own cluster: %v", f.process.exit())
				}
				r.backups = append(r.backups, backup{name: f.destination, sample: true})
				f.destination = r.newPath("backup")
			}
			r.startFollower()
			restarted = true
		}
		time.Sleep(time.Second / 2) // the log advances once a second
		all, err := r.intervals(f.destination)
		if err == nil && !slices.ContainsFunc(all, func(i interval) bool { return i.To.After(began) }) {
			return fmt.Errorf("it has only %v", all)
		}
		return err
	})
}

type interval struct{ From, To time.Time }

func (r *run) intervals(destination string) (all []interval, err error) {
	out, err := r.cli(r.peers(), "backup", "list", destination)
	for line := range bytes.Lines(out) {
		var i interval
		r.must(json.Unmarshal(line, &i))
		all = append(all, i)
	}
	return all, err
}

// takeBackup interrupts a single backup, and repeats the command until the backup is complete.
func (r *run) takeBackup() {
	b := backup{name: r.newPath("single-backup"), promised: time.Now()}
	r.interruptCLI(r.peers(), "backup", b.name)
	r.await("the backup to resume", func(context.Context) error {
		_, failed := r.cli(r.peers(), "backup", b.name) // fails if the first attempt was complete
		if _, err := r.cli(r.peers(), "restore", b.name, "--check"); err != nil {
			return errors.Join(failed, err)
		}
		return nil
	})
	r.backups = append(r.backups, b)
}

// finishBackup stops the follower for good.
func (r *run) finishBackup() {
	if !r.follower.prunes && r.oneIn(2) { // a rehearsal, while the log grows
		r.verifyPoint(backup{name: r.follower.destination})
	}
	r.backups = append(r.backups, backup{name: r.follower.destination, promised: r.stopFollower(syscall.SIGTERM), sample: true})
}

func (r *run) verifyBackups() {
	for _, b := range r.backups {
		if b.snapshot != nil {
			if err := r.ledger.existed(b.snapshot); err != nil {
				r.report("%s restores a state that never existed: %v", b.name, err)
			}
			continue
		}
		if b.sample {
			r.verifyEarlierPoints(b.name)
		}
		r.verifyPoint(b)
	}
}

func (r *run) verifyEarlierPoints(destination string) {
	all, err := r.intervals(destination)
	if err != nil {
		r.fail("%s cannot be listed: %v", destination, err)
	}
	for n, i := range all {
		// The bounds are rounded to milliseconds.
		from, to := i.From.UnixMilli()+1, i.To.UnixMilli()
		if from > to {
			continue
		}
		points := []int64{from + r.rng.Int64N(to-from+1)}
		if n < len(all)-1 {
			points = append(points, to)
		}
		for _, at := range points {
			// The point may lie in an outage of the core.
			r.verifyPoint(backup{name: destination}, "--accept-loss", "--at", fmt.Sprint(uint64(kv.MakeTimestamp(at, 0))))
		}
	}
}

// verifyPoint restores a backup into a new cluster, with an interruption, and checks the result.
func (r *run) verifyPoint(b backup, flags ...string) {
	m := r.startAlone("rehearsal")
	defer m.process.Kill()
	c := r.open(m.peer, nothing)
	defer c.Close()
	args := append([]string{"restore", b.name}, flags...)
	out := r.interruptCLI(m.peer, args...)
	var got state
	r.await(fmt.Sprint(args, " to resume"), func(ctx context.Context) error {
		all, err := c.Admin().Keyspaces(ctx)
		if err != nil {
			return err
		}
		// The first attempt may have finished without saying so.
		unfinished := slices.ContainsFunc(all, func(k kv.Keyspace) bool { return strings.HasPrefix(k.Name, "kvd-restore-") })
		if got, _ = scan(ctx, c); len(out) == 0 && (unfinished || len(got) == 0) {
			out, err = r.cli(m.peer, args...)
		}
		if err == nil {
			got, err = scan(ctx, c)
		}
		return err
	})
	maps.Copy(got, r.readRestored(m.address))
	err := r.ledger.existed(got)
	if len(out) > 0 {
		var result struct {
			Timestamp uint64 `json:",string"`
		}
		r.must(json.Unmarshal(out, &result))
		var lag time.Duration
		if slices.Contains(flags, "--at") {
			lag = 2250*time.Millisecond + kv.TimeErrorMax // the revisions that are in doubt are left out
		}
		err = r.ledger.existedAt(got, result.Timestamp, lag)
	}
	if err != nil {
		r.report("%v gives a state that never existed: %v; kvcli printed %s", args, err, bytes.TrimSpace(out))
	}
	if lost := r.ledger.missing(got, b.promised); len(lost) > 0 {
		r.report("the backup to %s ended with code 0, but lacks %d earlier writes, such as %v", b.name, len(lost), lost[0])
	}
	r.note("compare the %d restored keys", len(got))
}
