package mistakes

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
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
	// overwritten is false if the original runs again. That is a second rollback, of the copy's
	// run, and may come too soon for any peer to have stored that run.
	overwritten bool
}

func (r *run) addFork(original, copied *disk, i *image, overwritten bool) {
	original.refusable, copied.refusable, r.disturbed = true, true, true
	r.lostDisks++
	r.forks = append(r.forks, fork{original, copied, i, overwritten})
}

// awaitWitnesses lets the healthy cluster work until all nodes have stored log positions that are
// newer than an image, which they do every few seconds. It counts steps that need every node, so it
// waits longer on a slow machine.
func (r *run) awaitWitnesses(i *image) {
	for range 8 {
		time.Sleep(time.Second)
		r.awaitWrites("the healthy cluster to serve", func() {})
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
		return f.overwritten && !slices.ContainsFunc(r.machines, func(m *machine) bool {
			return m.own != f.copied && !slices.Contains(f.image.witnesses, m.own)
		})
	})
}

// contradiction matches the alarm in kvcli status about a contradicted committed entry.
var contradiction = regexp.MustCompile(`partition (\d+)\b.*contradict`)

// alarms returns the numbers of the partitions with that alarm.
func alarms(s *kv.Status) (partitions []string) {
	for _, sentence := range s.Unhealthy {
		if match := contradiction.FindStringSubmatch(sentence); match != nil {
			partitions = append(partitions, match[1])
		}
	}
	return partitions
}

// excuse returns nil if a rollback that no peer witnessed explains the lost writes. Each must be newer
// than the image, and its partition must have an alarm. Only a writer's last write to a partition
// needs none if another node was stopped too, because that node may not have learned of the commit.
func (r *run) excuse(ctx context.Context, s state, lost []write) error {
	c := r.client.Load()
	status, err := c.Admin().Status(ctx)
	if err != nil {
		return err
	}
	silent := map[string]string{} // the write without an alarm, by writer and partition
	for _, w := range lost {
		forks := slices.DeleteFunc(r.unwitnessed(), func(f fork) bool { return w.confirmedBefore(f.image.began) })
		if len(forks) == 0 {
			r.fail("%d acknowledged writes are lost, such as %v; the status reports %q", len(lost), w, status.Unhealthy)
		}
		peerStopped := slices.ContainsFunc(r.stopped, func(d *disk) bool { return d != forks[0].original && d != forks[0].copied })
		in := c
		if w.kind == kindEtcd {
			in = c.In("etcd")
		}
		for _, key := range slices.DeleteFunc(w.keys(), s.has) {
			p, err := in.Admin().Locate(ctx, []byte(key))
			if err != nil {
				return err
			}
			partition := fmt.Sprint(uint64(p.Descriptor.Partition))
			if slices.Contains(alarms(status), partition) {
				continue
			}
			if other := silent[w.kind+partition]; !peerStopped || other != "" && other != w.key {
				return fmt.Errorf("partition %s has lost %v, and the status reports %q", partition, w, status.Unhealthy)
			}
			silent[w.kind+partition] = w.key
		}
	}
	return nil
}
