package backup

import (
	"context"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// A backup must fit under the quota that its keyspace had (rule N12). It may hold far more history
// than the keyspace ever did at once, and the keyspace itself may have exceeded its quota.

// compaction returns the revision from which a history is restored.
func (r *restorer) compaction(t *target) kv.Revision {
	var size int64
	for _, l := range t.from {
		size += l.rawBytes()
	}
	from, top := max(t.compacted, t.from[0].History.Compacted), t.from.top()
	// Increments keep their compacted history only while it leaves ample room.
	if top.History.Compacted > from && top.Quota != 0 && size > top.Quota/2 {
		r.notef("not restoring the history of keyspace %q before its compaction at revision %d, so that it fits its quota", t.Name, top.History.Compacted)
		return top.History.Compacted
	}
	return from
}

// eachKept is like eachChange, but omits the records that a compaction removes.
func (r *restorer) eachKept(ctx context.Context, s stack, compacted kv.Revision, each func(*record) error) error {
	if compacted == s[0].History.Compacted {
		return s.eachChange(ctx, each)
	}
	// The result has the form of a saved history: first the keys that existed at the compaction and
	// were last changed before it, then all changes from the compaction revision on. The records
	// are in the order of revisions, so finding the last change of each key takes a sort.
	newest := r.newSorter(r.scratchKeys, takeNewer)
	if err := s.eachChange(ctx, func(x *record) error {
		if x.ModRevision > compacted {
			return errEnough
		}
		return newest.add(ctx, *x)
	}); err != nil && err != errEnough {
		return err
	}
	if err := newest.each(ctx, func(x *record) error {
		if x.deleted || x.ModRevision == compacted {
			return nil
		}
		return each(x)
	}); err != nil {
		return err
	}
	return s.eachChange(ctx, func(x *record) error {
		if x.ModRevision < compacted {
			return nil
		}
		return each(x)
	})
}

// suspendQuotas removes the quotas that are at least those in the backup, and reports whether there
// were any. The journal keeps them for restoreRights.
func (r *restorer) suspendQuotas(ctx context.Context) (suspended bool, _ error) {
	for _, t := range r.targets {
		quota, saved := rightsIn(r.policy, t.Name).quota, t.from.top().Quota
		if saved == 0 || quota < saved {
			continue
		}
		r.notef("suspending the quota of keyspace %q during the restore: if it then refuses writes, compact it or raise its quota", t.Name)
		// The journal comes first, so that a restore that is killed cannot lose the quota.
		if err := r.store(ctx, fmt.Sprint(quotaPrefix, uint32(t.ID)), fmt.Sprint(quota)); err != nil {
			return false, err
		}
		r.journal.quotas[t.ID] = quota
		if _, err := r.askPolicy(ctx, kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: t.Name}}); err != nil {
			return false, err
		}
		suspended = true
	}
	return suspended, nil
}

// reinstateQuotas ends the suspension after a failure or an interrupt. The restore may never be
// resumed, and the cluster would remember a dropped keyspace as one without a quota.
func (r *restorer) reinstateQuotas(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.Timeout)
	defer cancel()
	for _, t := range r.targets {
		quota := r.journal.quotas[t.ID]
		if quota == 0 {
			continue
		}
		a, err := r.askPolicy(ctx, kv.PolicyRequest{})
		if err == nil && rightsIn(a, t.Name).quota == 0 {
			_, err = r.askPolicy(ctx, kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: t.Name, BytesMax: quota}})
		}
		if err != nil {
			r.notef("warning: keyspace %q may have no quota (%s): resume the restore, or run kvcli keyspace set %s --quota %d", t.Name, kv.AsError(err).Message, t.Name, quota)
		}
	}
}

// fillOverQuota is like fill, but suspends the quotas if one of them is in the way.
func (r *restorer) fillOverQuota(ctx context.Context, c *Chain) error {
	err := r.fill(ctx, c)
	if e := kv.AsError(err); e == nil || e.What != kv.QuotaLimit || r.partial() { // others use the keyspace
		return err
	}
	if suspended, bad := r.suspendQuotas(ctx); bad != nil {
		return bad
	} else if !suspended {
		return err
	}
	return r.fill(ctx, c)
}
