package backup

import (
	"bytes"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// sliceSpan is the precision with which the log maps revisions to time. A node's view of the
	// time may be another second old (rule R20).
	sliceSpan = 250 << kv.TimestampCounterBits
	// recopySpan is how late the log may be for a revisioned keyspace to be copied again after a
	// compaction. The copy shows the present, which must be close to the time that it stands for.
	recopySpan = 2000 << kv.TimestampCounterBits
)

// capture reads the changes in the interval (after, To] into a segment. It reads at timestamps
// only, so a transaction is in a segment completely or not at all (rule N3).
type capture struct {
	cluster
	*segment
	after   kv.Timestamp // the log has no changes between From and this timestamp
	now     kv.Timestamp // the catalog was read just after this timestamp
	catalog *manifest
	outage  outage
	clock   func() (*kv.ClusterTime, error)

	mu  sync.Mutex // guards out, Revisions, Settled and Witnesses
	out *writer
}

func (c *capture) add(ctx context.Context, records ...record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range records {
		if err := c.out.add(ctx, &records[i]); err != nil {
			return err
		}
	}
	return nil
}

// read fills the segment. It writes the catalog if force is set, or if the catalog's keyspaces
// differ from those of the preceding segment. The first segment of a chain only sets the position.
func (c *capture) read(ctx context.Context, before *segment, force bool) error {
	states, err := c.states(ctx)
	if err != nil {
		return err
	}
	listed := *c.catalog
	listed.Timestamp = c.now
	listed.Keyspaces = nil
	c.Revisions = map[kv.KeyspaceID]kv.Revision{}
	var tasks []func(context.Context) error
	for _, k := range c.catalog.all() {
		state := states[k.ID]
		switch {
		case k.History == nil:
			c.Newest = max(c.Newest, k.ID)
			// Keyspace IDs only grow, so one number tells which keyspaces are new to the log.
			tasks = append(tasks, c.rangeTasks(k, k.ID > before.Newest)...)
		case state.State.Importing:
			listed.Skipped = append(listed.Skipped, k.Name)
			continue
		case state.Revision < before.Revisions[k.ID]:
			// Revisions never go back within one history.
			return errOtherHistory(before.To)
		default:
			c.Revisions[k.ID] = state.Revision
			tasks = append(tasks, func(ctx context.Context) error {
				return c.readRevisions(ctx, k, before.Revisions[k.ID], state)
			})
		}
		if k != c.catalog.Index {
			listed.Keyspaces = append(listed.Keyspaces, k)
		}
	}
	// The end of an import adds a keyspace to the log without changing the policy's serial.
	sameKeys := maps.EqualFunc(c.Revisions, before.Revisions, func(_, _ kv.Revision) bool { return true })
	if force || !sameKeys || c.Serial != before.Serial {
		if err := c.add(ctx, (&note{Catalog: &listed}).records(c.after+1)...); err != nil {
			return err
		}
	}
	if c.First == 0 {
		return nil
	}
	if c.outage.to != 0 && len(c.Revisions) > 0 {
		if err := c.add(ctx, (&note{Outage: c.outage.to}).records(max(c.outage.from, c.after+1))...); err != nil {
			return err
		}
	}
	return parallel(ctx, c.Workers, tasks,
		func(ctx context.Context, task func(context.Context) error) error { return task(ctx) })
}

func (c *capture) states(ctx context.Context) (map[kv.KeyspaceID]*kv.RevisedAnswer, error) {
	all := map[kv.KeyspaceID]*kv.RevisedAnswer{}
	return all, parallel(ctx, c.Workers, c.catalog.Keyspaces, func(ctx context.Context, k *keyspace) error {
		if k.History == nil {
			return nil
		}
		a, err := c.state(ctx, k.definition())
		c.mu.Lock()
		defer c.mu.Unlock()
		all[k.ID] = a
		return err
	})
}

// rangeTasks returns the steps that read the changes of a keyspace with timestamps.
func (c *capture) rangeTasks(k *keyspace, isNew bool) (all []func(context.Context) error) {
	if isNew {
		all = append(all, func(ctx context.Context) error {
			return c.add(ctx, (&note{Keyspace: k.ID, Begin: true}).records(c.after+1)...)
		})
	}
	for _, s := range between(k.Bounds) {
		all = append(all, func(ctx context.Context) (err error) {
			if isNew {
				err = c.readExisting(ctx, k, fullSpan(k.ID, s))
			}
			if err == nil {
				err = c.readChanges(ctx, k, fullSpan(k.ID, s), c.after)
			}
			if e := kv.AsError(err); e != nil && e.Kind == kv.TooOld {
				return kv.Errorf(kv.TooOld, "keyspace %q retains no changes before %v", k.Name, e.Oldest)
			}
			return err
		})
	}
	return all
}

// readExisting copies the keys that a new keyspace had before the interval. There are none, unless a
// former leader of the core answered that the keyspace did not exist.
func (c *capture) readExisting(ctx context.Context, k *keyspace, span kv.Span) error {
	for row, err := range c.rows(ctx, kv.Scan{Span: span, Timestamp: c.after, Lifetimes: c.Lifetimes}) {
		if err == nil {
			err = c.addChange(ctx, k, &kv.Changed{Row: row})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readChanges reads every version in a span from after to the end of the interval.
//
// A response can end early in both dimensions: at the end of a partition, and at a timestamp before
// To. The loop continues in time within the first partition, and the recursion takes the keys after
// it, from the timestamp that they had reached. Each key's versions thus stay in time order, even
// if a partition splits between two pages.
func (c *capture) readChanges(ctx context.Context, k *keyspace, span kv.Span, after kv.Timestamp) error {
	for at := after; at < c.To && !span.IsEmpty(); {
		a, err := c.page(ctx, kv.Scan{
			Span: span, Timestamp: c.To, Bytes: kv.ScanPageBytesMax / 2, Feed: &kv.Feed{After: at},
			Lifetimes: c.Lifetimes,
		})
		for i := 0; err == nil && i < len(a.Changes); i++ {
			err = c.addChange(ctx, k, &a.Changes[i])
		}
		if err != nil {
			return err
		}
		// The response covers one partition. The rest of the span has not advanced.
		rest, reached := kv.Span{Start: bytes.Clone(a.Resume), End: span.End}, a.Timestamp // do not retain the page
		if !rest.IsEmpty() {
			if err := c.readChanges(ctx, k, rest, at); err != nil {
				return err
			}
			span.End = rest.Start
		}
		at = reached
	}
	return nil
}

func (c *capture) addChange(ctx context.Context, k *keyspace, x *kv.Changed) error {
	r := record{KeyValue: kv.KeyValue{Key: x.Key, Value: x.Value}, deleted: x.Deleted, written: x.Version}
	if k != c.catalog.Index {
		c.observe(x.Key, x.Version, 0)
		if err := r.setLifetime(x.Life, c.clock); err != nil {
			return err
		}
		return c.add(ctx, r)
	}
	if x.Deleted { // the entry was moved, or its key was deleted or overwritten
		return nil
	}
	r.Key = stripKeyspace(x.Key)
	// Nodes derive the rows that name no key.
	if err := summarizeEntry(&r, c.clock); err != nil || len(lifetimeOf(&r).Key) == 0 {
		return err
	}
	r.Key = kv.MakeKey(k.ID, nil) // the index key is of no use, and does not compress
	return c.add(ctx, r)
}

// revisionLog reads the changes of one revisioned keyspace into a segment.
type revisionLog struct {
	*capture
	keyspace kv.Keyspace
	state    *kv.RevisedAnswer
	reached  kv.Revision // 0 if the whole history must be copied
	ttls     map[kv.LeaseID]time.Duration
}

// readRevisions reads the revisions after reached. Revisions have no timestamps, so it asks for
// those that were decided before the end of each slice of the interval (rule N4). Slices grow while
// they are empty.
func (c *capture) readRevisions(ctx context.Context, k *keyspace, reached kv.Revision, state *kv.RevisedAnswer) error {
	l := &revisionLog{capture: c, keyspace: k.definition(), state: state, reached: reached}
	if reached == 1 && state.Revision > 1 { // the keyspace was empty, so it may have been imported
		l.reached = 0
	}
	for at, step := c.after, kv.Timestamp(sliceSpan); at < c.To && l.reached < l.state.Revision; {
		end, before := min(at+step, c.To), l.reached
		if step > sliceSpan {
			// A grown slice is only probed. Filing revisions under its start would date them too
			// early, so any revision, or an error, returns to slices of the normal size.
			span := l.keyspace.Span()
			a, err := c.changes(ctx, l.keyspace,
				kv.Changes{Keys: kv.Keys{Key: span.Start, End: span.End}, After: before, Before: end, Bytes: 1})
			if err != nil || a.Revision > before {
				step = sliceSpan
				continue
			}
		} else if err := l.readSlice(ctx, at+1, end); err != nil {
			return err
		}
		at = end
		if l.reached == before {
			step *= 2
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Revisions[k.ID] = l.reached
	return nil
}

// readSlice reads the revisions whose leader had not observed end, and files them under start.
func (l *revisionLog) readSlice(ctx context.Context, start, end kv.Timestamp) error {
	err := l.copy(ctx, start, end)
	// kvd compacts its own lease keyspace automatically, and newer leases are harmless.
	for try := 0; try < timestampTries && kv.KindOf(err) == kv.TooOld &&
		(l.keyspace.Own() || l.router.Present() <= start+recopySpan); try++ {
		if l.state, err = l.cluster.state(ctx, l.keyspace); err == nil {
			l.reached = 0
			l.ttls = nil
			err = l.copy(ctx, start, 0)
		}
	}
	if kv.KindOf(err) == kv.TooOld {
		return kv.Errorf(kv.TooOld, "keyspace %q was compacted beyond the end of the log", l.keyspace.Name)
	}
	return err
}

func (l *revisionLog) copy(ctx context.Context, start, end kv.Timestamp) error {
	q := historyQuery{
		keyspace: l.keyspace, after: l.reached, compacted: l.state.Compacted, upTo: l.state.Revision, before: end,
	}
	if q.after == 0 {
		l.mu.Lock()
		delete(l.Settled, l.keyspace.ID) // a copy is restored whole or not at all
		l.mu.Unlock()
		if err := l.add(ctx,
			(&note{
				Keyspace: l.keyspace.ID, Begin: true, History: &history{Compacted: q.compacted},
			}).records(start)...); err != nil {
			return err
		}
	}
	reached, err := l.readHistory(ctx, q, func(x *record) (err error) {
		if x.Lease != 0 && l.ttls == nil {
			if l.ttls, err = l.leaseTTLs(ctx, l.keyspace); err != nil {
				return err
			}
		}
		x.Key = kv.MakeKey(l.keyspace.ID, x.Key)
		x.written = start
		x.expires = l.ttls[x.Lease].Milliseconds()
		if x.ModRevision > q.compacted {
			l.observe(x.Key, end, x.ModRevision)
		}
		return l.add(ctx, *x)
	})
	switch {
	case err != nil || reached == l.reached:
		return err
	case q.after == 0 && reached < q.compacted:
		return kv.Errorf(kv.TooOld, "revision %d is compacted", reached)
	}
	l.reached = reached
	h := &history{
		Revision: reached, Compacted: min(q.compacted, reached), Gaps: l.state.State.Gaps.Between(q.after, reached),
	}
	return l.add(ctx, (&note{Keyspace: l.keyspace.ID, History: h}).records(start)...)
}
