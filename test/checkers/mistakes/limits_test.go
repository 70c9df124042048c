package mistakes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"
)

// tolerance is the number of nodes whose loss the manual says that the cluster survives.
func (r *run) tolerance() int {
	if r.asEtcd {
		return min(r.size/2, 2)
	}
	return min(r.size/2, 1)
}

func (r *run) mayLoseDisk() bool { return r.lostDisks < r.tolerance() }

// detour is a period in which a cluster's only node ran on an old image. No peer can tell it so, and
// the writes of that period stay behind on the image when the right disk returns.
type detour struct {
	image        *image
	began, ended time.Time
}

// mayHaveForked reports whether a backup may lack w because it followed a detour. That requires
// that it has nothing of the main history after the detour's image.
func (l *ledger) mayHaveForked(s state, w write) bool {
	return slices.ContainsFunc(l.detours, func(d *detour) bool {
		return !w.confirmedBefore(d.image.began) && !slices.ContainsFunc(l.all(), func(o write) bool {
			return s.has(o.key) && o.detour == nil && o.sent.After(d.image.ended)
		})
	})
}

// fork is a start of a node from an image, in a cluster of several nodes.
type fork struct {
	original, copied *disk
	image            *image
	began            time.Time
}

func (r *run) addFork(original, copied *disk, i *image) {
	original.refusable, copied.refusable, r.disturbed = true, true, true
	r.lostDisks++
	r.forks = append(r.forks, fork{original, copied, i, time.Now()})
}

// awaitWitnesses lets the healthy cluster work until all nodes have stored log positions that are
// newer than an image, which they do every few seconds. It counts steps that need every node, so it
// waits longer on a slow machine.
func (r *run) awaitWitnesses(i *image) {
	for range 8 {
		time.Sleep(time.Second)
		r.awaitWrites("the healthy cluster to serve", nothing)
		r.await("all nodes to be live", r.whole)
	}
	for _, m := range r.machines {
		i.witnesses = append(i.witnesses, m.own)
	}
	r.note("all nodes have witnessed that %s is outdated", i.name)
}

// unwitnessed returns the forks of this round that may have met a peer who could not detect them.
func (r *run) unwitnessed() []fork {
	return slices.DeleteFunc(slices.Clone(r.forks), func(f fork) bool {
		return len(f.image.witnesses) > 0 && !slices.ContainsFunc(r.ran, func(d *disk) bool {
			return d != f.copied && r.joined(d) && !slices.Contains(f.image.witnesses, d)
		})
	})
}

// crash is the death of a node by SIGKILL.
type crash struct {
	disk *disk
	at   time.Time
}

// forgetsWithin bounds what a witness forgets in a crash: the manual's 2 s, and time for slow syncs.
const forgetsWithin = 5 * time.Second

// undetectable reports whether the manual allows the loss of w without an alarm. A peer that may
// have acknowledged it must have crashed right after the image was taken, or the copy was started.
func (r *run) undetectable(w write) bool {
	for _, f := range r.unwitnessed() {
		for _, c := range r.crashes {
			soonAfter := func(t time.Time) bool { return !w.confirmedBefore(t) && c.at.Sub(t) < forgetsWithin }
			if c.disk != f.original && c.disk != f.copied && w.sent.Before(c.at) && (soonAfter(f.image.began) || soonAfter(f.began)) {
				return true
			}
		}
	}
	return false
}

// requireFork fails unless every lost write is newer than an image that no peer could detect. No
// alarm excuses any other loss.
func (r *run) requireFork(lost []write) {
	forks := r.unwitnessed()
	for _, w := range lost {
		if !slices.ContainsFunc(forks, func(f fork) bool { return !w.confirmedBefore(f.image.began) }) {
			r.fail("%d acknowledged writes are lost, such as %v", len(lost), w)
		}
	}
}

// endWithLoss ends a run whose cluster lacks writes.
func (r *run) endWithLoss(lost []write) {
	r.requireFork(lost)
	i := slices.IndexFunc(lost, func(w write) bool { return !r.undetectable(w) })
	if i < 0 {
		r.t.Skipf("documented limit: a rollback whose witness had crashed has lost %d writes", len(lost))
	}
	r.await("an alarm", func(context.Context) error {
		r.supervise() // calls endWithAlarm
		return fmt.Errorf("a rollback has lost %d acknowledged writes, such as %v", len(lost), lost[i])
	})
}

// contradicts reports whether a node has exited to keep writes that the cluster may have lost.
func (m *machine) contradicts() bool {
	return !m.process.running() && strings.Contains(m.process.exit().Error(), "may have lost acknowledged writes")
}

// awaitAlarm checks that a node that contradicts the cluster refuses to start again, and that the
// status shows the alarm unless the core has stopped too.
func (r *run) awaitAlarm(m *machine) {
	r.await("the alarm in the status", func(context.Context) error {
		r.start(m)
		if _, err := m.process.Wait(*stepTimeout); err != nil || !m.contradicts() {
			r.fail("%s no longer contradicts the cluster after a restart", m.name)
		}
		out, err := r.cli(r.peers(), "status", "--strict")
		if text := string(out); err == nil || strings.Contains(text, `"stale":false`) && !strings.Contains(text, "acknowledged writes may be lost") {
			return errors.New(text)
		}
		return nil
	})
}

// endWithAlarm ends a run in which a node contradicts the cluster.
func (r *run) endWithAlarm(m *machine) {
	if len(r.unwitnessed()) == 0 {
		r.fail("%s contradicts the cluster, although no rollback lacked a witness: %v", m.name, m.process.exit())
	}
	r.awaitAlarm(m)
	ctx, cancel := context.WithTimeout(r.t.Context(), *stepTimeout/16)
	defer cancel()
	began := time.Now()
	got, err := r.read(ctx)
	if err != nil {
		r.endWithRecovery(began)
	}
	lost := r.ledger.missing(got, began)
	r.requireFork(lost)
	r.t.Skipf("documented limit: a rollback without a witness has stopped %s, and lost %d writes", m.name, len(lost))
}

// endWithRecovery ends a run in which neither history has a majority. kvd recover must then yield a
// cluster that serves, and that has every write from before the image.
func (r *run) endWithRecovery(began time.Time) {
	for _, m := range r.machines {
		if r.stopWith(m, syscall.SIGKILL); !r.joined(m.mounted) {
			r.dropMachine(m)
		}
	}
	r.stopWorkload()
	r.runRecover(r.machines)
	for _, m := range r.machines {
		r.start(m)
	}
	r.client.Store(r.open(r.peers(), nothing))
	var got state
	r.await("the recovered cluster to serve", func(ctx context.Context) (err error) {
		got, err = r.read(ctx)
		return err
	})
	lost := r.ledger.missing(got, began)
	r.requireFork(lost)
	r.t.Skipf("documented limit: a rollback without a witness has required kvd recover, and lost %d writes", len(lost))
}
