package backup

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// An address may come to serve another cluster, or the same cluster on older disks. Nothing that was
// read from it is stored until it has proved to have the history that the backup continues (rule N10).

// moment is a point in the history of one cluster.
type moment struct {
	cluster  uint64
	timeline uint64 // 0 in a backup from before cluster version 10
	at       kv.Timestamp
}

func (s *segment) moment() moment  { return moment{s.Cluster, s.Timeline, s.To} }
func (m *manifest) moment() moment { return moment{m.Cluster, m.Timeline, m.Timestamp} }

func errOtherCluster(want, got uint64) error {
	return kv.Errorf(kv.Exists, "the address now serves another cluster (%d instead of %d): check --target; "+
		"to back up the new cluster, specify a new destination, and keep the old one for as long as you need it", got, want)
}

func errOtherHistory(at kv.Timestamp) error {
	return kv.Errorf(kv.Exists, "the cluster does not continue the history that was backed up at %s: it was rolled back to older disks, or is a copy; "+
		"keep that backup, which may have writes that the cluster has lost, and take a full backup to a new destination", timeOf(at))
}

// locate returns the moment of a timestamp, after checking that the cluster's history includes the
// earlier moments. It ignores those that are zero.
func (c cluster) locate(ctx context.Context, at kv.Timestamp, earlier ...moment) (moment, error) {
	return retry(ctx, c, func(ctx context.Context) (moment, *kv.Error) {
		a, err := c.router.Admin(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Time: true}})
		if err != nil {
			return moment{}, err
		}
		for _, m := range earlier {
			if err := m.check(a.Topology); err != nil {
				return moment{}, kv.AsError(err)
			}
		}
		return momentIn(a.Topology, at)
	})
}

func momentIn(t *kv.Topology, at kv.Timestamp) (moment, *kv.Error) {
	m := moment{cluster: t.ClusterID, at: at}
	for _, x := range slices.Backward(t.Timelines) {
		if at >= x.To { // a former leader of the core may have responded
			return m, kv.Errorf(kv.Unavailable, "the cluster has not reached %s, which is in the backup: check its clocks, and whether it was rolled back", timeOf(at))
		} else if at >= x.From {
			m.timeline = x.ID
			break
		}
	}
	return m, nil
}

func (m moment) check(t *kv.Topology) error {
	switch found, err := momentIn(t, m.at); {
	case m.cluster != 0 && m.cluster != t.ClusterID:
		return errOtherCluster(m.cluster, t.ClusterID)
	case m.timeline == 0 || m == found:
		return nil
	case err != nil:
		return err
	case found.timeline == 0 && len(t.Timelines) == kv.TimelinesMax:
		return kv.Errorf(kv.Exists, "cannot verify that the cluster continues the history that was backed up at %s, because its core has had %d leaders since: "+
			"take a full backup to a new destination", timeOf(m.at), kv.TimelinesMax)
	}
	return errOtherHistory(m.at)
}

// witness is the newest change of a keyspace in a log. A timeline ends up to a second after the
// disks were copied, so only the data can reveal a shorter rollback. It is part of the stored format.
type witness struct {
	// At is the version of the change or, with Revision, a timestamp before which it was decided.
	At       kv.Timestamp `json:"at,string"`
	Revision kv.Revision  `json:"revision,omitempty"`
	key      kv.Key       // narrows the search; not stored, because it would not be encrypted
}

// checkWitnesses fails if the cluster lacks one of the last changes in a log.
func (c cluster) checkWitnesses(ctx context.Context, end *segment, keyspaces []*keyspace) error {
	return parallel(ctx, c.Workers, keyspaces, func(ctx context.Context, k *keyspace) error {
		w, ok := end.Witnesses[k.ID]
		if !ok {
			return nil
		}
		switch found, err := c.has(ctx, k.definition(), w); {
		case found || kv.KindOf(err) == kv.TooOld || kv.KindOf(err) == kv.NotFound:
			// A witness that was collected, compacted or dropped is no evidence of a rollback. One
			// that the cluster has not reached yet (kv.Future) is.
			return nil
		case err != nil && kv.KindOf(err) != kv.Future:
			return err
		}
		return errOtherHistory(end.To)
	})
}

func (c cluster) has(ctx context.Context, k kv.Keyspace, w witness) (bool, error) {
	span := k.Span()
	if w.key != nil {
		span = kv.Span{Start: w.key, End: w.key.Next()}
	}
	if w.Revision != 0 {
		a, err := c.changes(ctx, k, kv.Changes{
			Keys: kv.Keys{Key: span.Start, End: span.End}, After: w.Revision - 1, Before: w.At, Bytes: 1,
		})
		if err == nil && a.Omitted != nil {
			return a.Revision == w.Revision, nil
		}
		return err == nil && len(a.Changes) > 0 && a.Changes[0].ModRevision == w.Revision, err
	}
	for !span.IsEmpty() {
		a, err := c.page(ctx, kv.Scan{Span: span, Timestamp: w.At, Feed: &kv.Feed{After: w.At - 1}})
		if err != nil || len(a.Changes) > 0 {
			return err == nil, err
		}
		if a.Timestamp >= w.At {
			span.Start = a.Resume
		}
	}
	return false, nil
}

// observe makes a change the witness of its keyspace, unless the segment has a newer one.
func (c *capture) observe(key kv.Key, at kv.Timestamp, revision kv.Revision) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.Witnesses[key.Keyspace()]; at > w.At || revision > w.Revision {
		c.Witnesses[key.Keyspace()] = witness{at, revision, bytes.Clone(key)}
	}
}

// lastIntact describes the newest point of a chain that can still be read from its log or, failing
// that, from a manifest. It returns nil if there is none.
func (r *run) lastIntact(ctx context.Context, c *logChain) (*segment, error) {
	if err := errors.Join(c.listLog(ctx), c.listFulls(ctx)); err != nil {
		return nil, err
	}
	for _, x := range slices.Backward(c.log) {
		if s, err := c.segment(ctx, x.last); kv.KindOf(err) != kv.Corruption {
			return s, err
		}
	}
	for _, n := range slices.Backward(c.begun) {
		if m, err := r.readManifest(ctx, c.dir.Sub(fullDir(n)), manifestName); err == nil {
			return &segment{Cluster: m.Cluster, Timeline: m.Timeline, To: m.Timestamp, Recipients: m.Recipients}, nil
		} else if kv.KindOf(err) != kv.Corruption && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return nil, nil
}
