package backup

import (
	"context"
	"fmt"
	"math"

	"github.com/kvd-db/kvd/kv"
)

// A revision has no timestamp of its own. The log files it under a time at which it had not been
// acknowledged yet, so a restore to a point takes it only with proof that it was decided before that
// point (rule N4).

// lateMax bounds how long after its time in a log or a history a revision was decided.
const lateMax = recopySpan + sliceSpan

// cutoff returns the highest revision that a restore takes from the slice of the current segment
// that begins at start.
//
// It takes the whole slice if the user has selected no point, or if the slice must precede the
// point: because the next segment ends by then, or because even lateMax after start is early
// enough. Otherwise only the segment's Settled revisions are certain, and only if the segment
// itself ends by the point.
func (p *replay) cutoff(id kv.KeyspaceID, start kv.Timestamp) kv.Revision {
	if p.latest || p.followed || start+lateMax <= p.at {
		return math.MaxInt64
	} else if k := p.catalog.find(id); k != nil && k.definition().Own() { // the restored keys need their leases
		return math.MaxInt64
	} else if p.segment.To <= p.at {
		return p.segment.Settled[id]
	}
	return 0
}

// addHistory applies a note of a revisioned keyspace, as far as its revisions are restored.
func (p *replay) addHistory(n *note, start kv.Timestamp) {
	l, h, cutoff := p.keyspace(n.Keyspace), n.History, p.cutoff(n.Keyspace, start)
	if n.Begin {
		if cutoff != 0 {
			*l = loggedKeyspace{whole: true, history: *h}
		} else if l.saved == nil && !l.whole { // the keyspace exists, but none of its revisions is certain
			*l = loggedKeyspace{whole: true, history: history{Revision: 1}}
		}
		return
	}
	if reached := min(h.Revision, cutoff); reached > l.history.Revision {
		l.history.Revision = reached
		l.history.Gaps = append(l.history.Gaps, h.Gaps.Between(0, reached)...)
		l.compacted = min(h.Compacted, reached)
		l.undated = !p.latest && p.at < p.outage.to
	}
	if h.Revision > l.history.Revision && l.history.Until == 0 {
		l.history.Until = max(start-1, p.full.Timestamp)
	}
}

// doubtOutage objects to revisions that a leader may have dated too early, because it started while
// the core had no leader.
func (p *replay) doubtOutage(k *keyspace) {
	if p.keyspace(k.ID).undated && !k.definition().Own() {
		p.doubts = append(p.doubts, fmt.Sprintf("the cluster gave the backup process no timestamp from %s to %s, so a restore to a time in between "+
			"may include later writes of keyspace %q", timeOf(p.outage.from), timeOf(p.outage.to), k.Name))
	}
}

// noteReached says up to which time a history is complete, if that is before the point that the user
// has selected.
func (r *run) noteReached(k *keyspace, at kv.Timestamp) {
	if h := k.History; h != nil && h.Until != 0 {
		r.notef("keyspace %q reaches %s, at revision %d: its next writes are left out, because they may be later than %s", k.Name, timeOf(h.Until), h.Revision, timeOf(at))
	}
}

// checkTime objects to a time of day at which the cluster's timestamps are not known to have matched
// the clocks. Only the cluster that was backed up can tell.
func (r *restorer) checkTime(ctx context.Context, c *Chain) error {
	if !c.byTime || !c.fromLog || !r.own {
		return nil
	}
	now, err := r.timeAndVersion(ctx)
	if err != nil || now.Time == nil {
		return err
	}
	// The present state of the clocks must not keep an operator from restoring.
	if past, at := (kv.ClusterTime{
		Unverified: now.Time.Unverified, Verified: true,
	}), c.Summary.Timestamp; !past.Verifies(at, at) {
		r.losef("cluster time was not verified at %s, so the restore may reach another time, unless --at is a version", timeOf(at))
	}
	return nil
}
