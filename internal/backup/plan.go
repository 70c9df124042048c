package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// begin returns the plan of the unfinished backup in dir, and creates one if there is none.
func (t *taker) begin(ctx context.Context, dir blob.Dir) (*manifest, error) {
	m, err := t.resume(ctx, dir)
	if m != nil || err != nil {
		return m, err
	}
	if m, err = t.plan(ctx, dir); err != nil {
		return nil, err
	}
	if err = dir.Create(ctx, planName, m.public().encode()); errors.Is(err, fs.ErrExist) {
		return nil, busy(dir.String())
	}
	return m, err
}

// resume returns the plan of an unfinished backup in dir, or nil if there is none.
func (t *taker) resume(ctx context.Context, dir blob.Dir) (*manifest, error) {
	if complete, err := dir.Exists(ctx, manifestName); err != nil {
		return nil, err
	} else if complete {
		return nil, alreadyComplete(dir)
	}
	m, err := t.readManifest(ctx, dir, planName)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, checkEmpty(ctx, dir, partialPlan)
	case err != nil:
		return nil, err
	case m.Cluster != t.topology.ClusterID:
		return nil, kv.Errorf(kv.Exists, "%s contains an unfinished backup of another cluster: specify a new directory", dir)
	case m.format != format:
		t.notef("starting over: an earlier release began the backup in %s", dir)
		discard(ctx, dir)
		return nil, checkEmpty(ctx, dir, partialPlan)
	case t.lifetimesFrom != 0 && !m.Lifetimes && !m.WithoutExpiry:
		t.notef("starting over: the backup in %s began before the cluster was upgraded", dir)
		discard(ctx, dir)
		return nil, checkEmpty(ctx, dir, partialPlan)
	case t.At != 0 && t.At != m.Timestamp || t.Keyspace != m.Only || t.WithoutExpiry != m.WithoutExpiry ||
		t.keys.fingerprint != m.Recipients ||
		(t.base == nil || t.outdatesBase()) != (m.Base == nil) || m.Base != nil && t.base.ID != m.Base.ID:
		return nil, kv.Errorf(kv.Exists, "%s contains an unfinished backup that was started with other flags: use the same flags, or specify a new directory", dir)
	}
	t.notef("resuming the backup at %v", m.Timestamp)
	return m, t.recoverBounds(ctx, m)
}

// recoverBounds derives the bounds of a plan from its partition IDs. A partition keeps its start
// key when it splits, but disappears when it merges.
func (t *taker) recoverBounds(ctx context.Context, m *manifest) error {
	starts := map[kv.PartitionID][]byte{}
	for _, p := range t.topology.Partitions {
		starts[p.Descriptor.Partition] = stripKeyspace(p.Descriptor.Span.Start)
	}
	for _, k := range slices.Clone(m.all()) {
		if named(t.topology, k.Name).ID != k.ID {
			if t.Keyspace == k.Name {
				return kv.Errorf(kv.NotFound, "keyspace %q was dropped before the backup in %s was complete: specify a new directory", k.Name, m.dir)
			}
			t.skipDropped(m, k)
			continue
		}
		if slices.ContainsFunc(k.Partitions, func(id kv.PartitionID) bool { return len(starts[id]) == 0 }) {
			if err := t.replan(ctx, m, k); err != nil {
				return err
			}
		}
		for _, id := range k.Partitions {
			k.Bounds = append(k.Bounds, starts[id])
		}
	}
	return nil
}

// replan gives a keyspace the current partitions. It deletes the files of the old ranges first, so that
// no run can take them for those of the new ones.
func (t *taker) replan(ctx context.Context, m *manifest, k *keyspace) error {
	t.notef("copying keyspace %q again: some of its partitions have merged", k.Name)
	entries, err := m.dir.List(ctx)
	for _, e := range entries {
		if err == nil && ownName.MatchString(e.Name) && strings.HasPrefix(e.Name, fmt.Sprintf("%08x-", uint32(k.ID))) {
			err = m.dir.Remove(ctx, e.Name)
		}
	}
	if err != nil {
		return err
	}
	k.Partitions = describe(k.definition(), t.topology).Partitions
	return m.dir.Replace(ctx, planName, m.public().encode())
}

// plan chooses the keyspaces to copy and the timestamp to copy them at.
func (t *taker) plan(ctx context.Context, dir blob.Dir) (*manifest, error) {
	m := &manifest{
		ID: rand.Uint64(), Cluster: t.topology.ClusterID, Only: t.Keyspace,
		WithoutExpiry: t.WithoutExpiry, Lifetimes: t.lifetimesFrom != 0, Recipients: t.keys.fingerprint,
		dir: dir, keys: t.keys, format: format,
	}
	now, exact, err := t.chooseTimestamp(ctx)
	for err == nil && t.At > now && router.IsPresent(t.At) {
		t.router.Wait(ctx, 20*time.Millisecond) // a fraction of the oracle's tick
		now, err = t.newTimestamp(ctx)
	}
	if err != nil {
		return nil, err
	}
	m.Timestamp = now
	if t.At > now {
		return nil, kv.Errorf(kv.Future, "--at %v is in the future: the cluster is at %v", t.At, now)
	} else if t.At != 0 {
		m.Timestamp = t.At
	}
	if t.At != 0 && t.At < t.lifetimesFrom {
		return nil, kv.Errorf(kv.TooOld, "the TTLs of %v are no longer known, because the cluster's upgrade ended at %v",
			t.At, t.lifetimesFrom).WithRemedy(": back up a later timestamp, or add --without-expiry")
	}
	if err := t.link(m); err != nil {
		return nil, err
	}
	taken, err := t.locate(ctx, m.Timestamp, t.continues, m.moment())
	if err != nil {
		return nil, err
	}
	m.Timeline = taken.timeline
	// Refetch to see all keyspaces created before the timestamp.
	if t.topology, err = t.cluster.topology(ctx, ""); err != nil {
		return nil, err
	}
	for _, d := range t.chosen() {
		if err := d.CheckReadAt(m.Timestamp); err != nil && t.Keyspace != "" {
			return nil, err
		} else if err != nil {
			t.notef("skipping keyspace %q, which was dropped and created again after the backup's timestamp", d.Name)
			m.Skipped = append(m.Skipped, d.Name)
			continue
		}
		k := describe(d, t.topology)
		if k.holdsRequests() {
			if policy, err := t.optionalPolicy(ctx); err != nil {
				return nil, err
			} else if policy == nil { // only an admin may read them; saveSettings reports that
				continue
			}
		}
		if m.Base != nil {
			k.After = t.after(d.ID)
		}
		if d.Scheme == kv.SchemeRevisioned {
			if k.History, err = t.planHistory(ctx, d, exact[d.ID]); err != nil {
				return nil, err
			}
			if k.History == nil {
				m.Skipped = append(m.Skipped, k.Name)
				continue
			} else if uint64(k.History.Revision) < k.After {
				return nil, errOtherHistory(t.base.Timestamp)
			}
		}
		m.Keyspaces = append(m.Keyspaces, k)
	}
	if t.Keyspace != "" && len(m.Keyspaces) == 0 {
		return nil, kv.Errorf(kv.NotFound, "keyspace %q does not exist; run kvcli keyspace list to see the keyspaces", t.Keyspace)
	}
	if err := t.planIndex(ctx, m); err != nil {
		return nil, err
	}
	return m, nil
}

// planIndex adds the expiry index of cluster version 12 to a plan, if there is one.
func (t *taker) planIndex(ctx context.Context, m *manifest) error {
	index := named(t.topology, kv.KeyspaceExpiry)
	if index.ID == 0 || t.WithoutExpiry {
		return nil
	}
	if index.CheckReadAt(t.At) != nil {
		return kv.Errorf(kv.TooOld, "the key expiry times of %v were dropped: back up a later timestamp, or add --without-expiry", t.At)
	}
	m.Index = describe(index, t.topology)
	if t.Keyspace != "" && t.prefersLookups(ctx, m) {
		m.Index.LookedUp = true
		m.Index.Bounds = nil
		m.Index.Partitions = nil
	}
	return nil
}

// isOmitted reports whether a backup leaves a keyspace out: restore journals, the expiry index, which is
// saved in another form, and the records of idempotency keys unless withRequests is set.
func isOmitted(name string, withRequests bool) bool {
	return name == kv.KeyspaceExpiry || name == kv.KeyspaceRequests && !withRequests || journalName.MatchString(name)
}

// chosen returns the keyspaces to copy.
func (t *taker) chosen() []kv.Keyspace {
	return slices.DeleteFunc(slices.Clone(t.topology.Keyspaces), func(k kv.Keyspace) bool {
		return isOmitted(k.Name, t.lifetimesFrom != 0 && t.Keyspace == "") || t.Keyspace != "" && k.Name != t.Keyspace
	})
}

func describe(d kv.Keyspace, topology *kv.Topology) *keyspace {
	k := &keyspace{ID: d.ID, Name: d.Name, Scheme: d.Scheme, Retention: d.Retention, Replicas: d.Replicas}
	if d.Scheme == kv.SchemeHash {
		k.Buckets = d.Partitions
	}
	for i := range topology.Partitions {
		if p := topology.Partitions[i].Descriptor; p.Keyspace == d.ID {
			k.Bounds = append(k.Bounds, stripKeyspace(p.Span.Start))
			k.Partitions = append(k.Partitions, p.Partition)
		}
	}
	first := min(1, len(k.Bounds))
	k.Bounds = k.Bounds[first:]
	k.Partitions = k.Partitions[first:]
	return k
}

// after returns the timestamp or revision up to which the base has a keyspace, or 0.
func (t *taker) after(id kv.KeyspaceID) uint64 {
	switch before := t.base.find(id); {
	case before == nil:
		return 0
	case before.History != nil:
		return uint64(before.History.Revision)
	}
	return uint64(t.base.Timestamp)
}

// outdatesBase reports whether keys may have adopted lifetimes since the base, which no scan shows as a
// change (rule N14).
func (t *taker) outdatesBase() bool { return t.lifetimesFrom != 0 && !t.base.Lifetimes }

// link validates the base of an incremental backup and records it in m.
func (t *taker) link(m *manifest) error {
	switch {
	case t.base == nil:
		return nil
	case t.base.Cluster != m.Cluster:
		return kv.Errorf(kv.Invalid, "%s is a backup of another cluster: take a full backup, without --since", t.Since)
	case t.base.Timestamp > m.Timestamp:
		return kv.Errorf(kv.Invalid, "%s was taken at %v, which is after %v: specify an older backup", t.Since, t.base.Timestamp, m.Timestamp)
	case t.base.WithoutExpiry && !m.WithoutExpiry:
		return kv.Errorf(kv.Invalid, "%s has no key expiry times: take a full backup, or add --without-expiry", t.Since)
	case t.base.Recipients != "" && m.Recipients == "":
		return kv.Errorf(kv.Invalid, "%s is encrypted, but this backup would not be: add --encrypt-to, or take a full backup", t.Since)
	case t.outdatesBase():
		t.notef("saving everything, because %s was taken before the cluster's upgrade", t.Since)
		return nil
	}
	from, to := absolute(m.dir), absolute(t.base.dir)
	m.Base = &base{ID: t.base.ID, Paths: []string{to}}
	if relative, err := filepath.Rel(from, to); err == nil {
		m.Base.Paths = []string{relative, to}
	}
	return nil
}

// timestampTries limits the attempts to allocate a timestamp while no revisioned keyspace changes.
const timestampTries = 5

// chooseTimestamp allocates the backup's timestamp. It briefly pauses the revisioned keyspaces, and
// returns the revision at that timestamp of each keyspace that did not change.
//
// Revisions have no timestamps. But if a keyspace is at the same revision before and after the
// allocation, it was at that revision when the timestamp was allocated. The pause only makes that
// likely, so the result is right even if a pause fails or ends early.
func (t *taker) chooseTimestamp(
	ctx context.Context,
) (now kv.Timestamp, exact map[kv.KeyspaceID]kv.Revision, err error) {
	revisioned := slices.DeleteFunc(t.chosen(), func(k kv.Keyspace) bool {
		return k.Scheme != kv.SchemeRevisioned || t.At != 0
	})
	if now, err = t.newTimestamp(ctx); err != nil { // connect and find the leader before pausing writers
		return 0, nil, err
	}
	for try := 0; try < timestampTries && len(exact) < len(revisioned) && err == nil; try++ {
		before := t.revisions(ctx, revisioned, kv.StateQuery{Pause: true})
		now, err = t.newTimestamp(ctx)
		exact = t.revisions(ctx, revisioned, kv.StateQuery{Resume: true})
		for id, r := range exact {
			if r != before[id] {
				delete(exact, id)
			}
		}
	}
	return now, exact, err
}

// revisions queries the keyspaces concurrently for their revisions. It omits keyspaces that do not
// respond within kv.PauseMax.
func (c cluster) revisions(ctx context.Context, all []kv.Keyspace, q kv.StateQuery) map[kv.KeyspaceID]kv.Revision {
	ctx, cancel := context.WithTimeout(ctx, kv.PauseMax)
	defer cancel()
	found := map[kv.KeyspaceID]kv.Revision{}
	_ = parallel(ctx, len(all), all, func(ctx context.Context, k kv.Keyspace) error {
		if a, err := c.router.Revisioned(ctx, k, &kv.RevisionedRequest{State: &q}); err == nil &&
			!a.Revisioned.State.Importing {
			c.mu.Lock()
			defer c.mu.Unlock()
			found[k.ID] = a.Revisioned.Revision
		}
		return nil
	})
	return found
}

func (t *taker) newTimestamp(ctx context.Context) (kv.Timestamp, error) {
	return t.newTimestampIn(ctx, append(t.chosen(), t.topology.Keyspaces...), t.topology.Heard)
}

// newTimestampIn allocates a timestamp by reading from one of the keyspaces. If none of them uses
// timestamps, it returns heard, the core's newest timestamp.
func (c cluster) newTimestampIn(
	ctx context.Context, keyspaces []kv.Keyspace, heard kv.Timestamp,
) (kv.Timestamp, error) {
	for _, k := range keyspaces {
		if k.Scheme == kv.SchemeRevisioned {
			continue
		}
		key := k.FullKey([]byte{0})
		a, err := c.page(ctx, kv.Scan{Span: kv.Span{Start: key, End: key.Next()}, Keys: 1, KeysOnly: true})
		if err == nil {
			return a.Timestamp, nil
		}
		if kv.KindOf(err) != kv.NotFound {
			return 0, err
		}
	}
	return heard, nil
}
