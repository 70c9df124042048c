package backup

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// restorer holds the state of one restore run.
type restorer struct {
	cluster
	journal     journal
	targets     []*target
	isNew       bool             // the cluster cannot have revoked anything that is in the backup
	own         bool             // the backup is of this cluster
	policy      *kv.PolicyAnswer // from before the restore; nil if the cluster does not provide one
	scratchKeys keyring
	leases      kv.Keyspace                  // zero if the cluster has no lease keyspace
	index       func() (kv.Keyspace, error)  // returns the expiry index, creating it on first use
	indexed     atomic.Bool                  // the cluster is at version 12
	start       func() (kv.Timestamp, error) // calls startOfTTLs once
	// These count the keys that are left out, because their TTL or their lease has ended.
	expired, unleased atomic.Int64
	stamps            stamps
}

// Restore writes the keyspaces into a cluster and reads them back, or resumes an unfinished
// restore. If the chain was opened for a single keyspace, the argument as can give it a new name.
func (c *Chain) Restore(ctx context.Context, to *router.Router, as string, o Options) (Summary, error) {
	r := &restorer{cluster: cluster{newRun(o), to}, scratchKeys: c.scratchKeys}
	r.stamps.backup = c.Summary.Timestamp
	r.index = sync.OnceValues(func() (kv.Keyspace, error) {
		q := &kv.CreateKeyspace{Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange, SplitAt: kv.ExpirySplitAt()}
		if c.newest.Index != nil {
			q.Retention = c.newest.Index.Retention
		}
		return r.ensure(ctx, q)
	})
	r.start = sync.OnceValues(func() (kv.Timestamp, error) { return r.startOfTTLs(ctx) })
	if err := r.choose(ctx, c, as); err != nil {
		return Summary{}, err
	}
	r.planRequests(c)
	if err := r.checkTime(ctx, c); err != nil {
		return Summary{}, err
	}
	if len(c.doubts) > 0 && !r.AcceptLoss && r.Users != UsersOnly { // opening the chain has named them
		r.losef("the backup may not hold the state at %s, as the warnings say, but another time may avoid that", timeOf(c.Summary.Timestamp))
	}
	if err := r.checkLosses("nothing was written: add --accept-loss to restore anyway"); err != nil {
		return Summary{}, err
	}
	if r.Users == UsersOnly {
		if err := parallel(ctx, r.Workers, r.targets, r.restoreEtcdAuth); err != nil {
			return Summary{}, err
		}
		if err := r.restoreRights(ctx, c); err != nil {
			return Summary{}, err
		}
		return Summary{Timestamp: c.Summary.Timestamp, Keyspaces: len(r.targets)}, r.checkLosses("everything else is restored: add --accept-loss to allow this")
	}
	if at := c.Summary.Timestamp; c.fromLog {
		r.notef("restoring the state at %s (--at %d)", timeOf(at), uint64(at))
	}
	if err := r.prepare(ctx, c.command); err != nil {
		return Summary{}, err
	}
	if err := r.fillOverQuota(ctx, c); err != nil {
		r.reinstateQuotas(ctx)
		r.notef("the restore is not complete: run the same command to resume it; to abandon it, %s", r.howToAbandon(r.journal.Name))
		if e := kv.AsError(err); e.Kind == kv.Unavailable { // Unavailable would imply that nothing was written
			err = kv.Errorf(kv.Timeout, "%s", cmp.Or(e.Cause, e.Kind.String()))
		}
		return Summary{}, err
	}
	if err := r.checkLosses("everything else is restored: to finish without them, run the same command with --accept-loss; " +
		"to abandon the restore, " + r.howToAbandon(r.journal.Name)); err != nil {
		return Summary{}, err
	}
	s := c.Summary
	s.Keyspaces = len(r.targets)
	s.Keys = r.progress.Keys
	s.Bytes = r.progress.Bytes
	_, err := r.admin(ctx, &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: r.journal.Name}})
	if kv.KindOf(err) == kv.NotFound { // an earlier send of this request dropped the journal
		err = nil
	}
	return s, err
}

// fill loads and verifies all targets. It restores histories first, because they contain the leases
// that other keys refer to.
func (r *restorer) fill(ctx context.Context, c *Chain) error {
	if err := r.advanceTokens(ctx, c.newest); err != nil {
		return err
	}
	var total int64
	var histories []*target
	var pieces, requests []piece
	for _, t := range r.targets {
		for _, l := range t.from {
			total += l.rawBytes()
		}
		if t.holdsRequests() {
			requests = t.pieces()
		} else if t.Scheme != kv.SchemeRevisioned {
			pieces = append(pieces, t.pieces()...)
		} else if r.journal.states[t.ID] != stateVerified {
			// A history that an earlier run verified is left out, because clients may have changed
			// or compacted it since.
			histories = append(histories, t)
		}
	}
	if r.partial() {
		total = 0 // the backup does not tell the size of a prefix
	}
	if err := r.clearDifferences(ctx, pieces); err != nil {
		return err
	}
	r.phase("restored", total)
	if err := parallel(ctx, r.Workers, histories, r.importHistory); err != nil {
		return err
	}
	r.phase("verified", total)
	if err := parallel(ctx, r.Workers, histories, r.verifyHistory); err != nil {
		return err
	}
	verified := r.progress
	r.phase("restored", total-verified.Bytes)
	if err := parallel(ctx, r.Workers, pieces, r.load); err != nil {
		return err
	}
	if err := parallel(ctx, r.Workers, requests, r.load); err != nil { // after their writes (rule N15)
		return err
	}
	r.phase("verified", verified.Bytes+r.progress.Bytes)
	r.advance(verified.Keys, verified.Bytes)
	r.expired.Store(0) // the verification sees each missing key exactly once
	r.unleased.Store(0)
	if err := parallel(ctx, r.Workers, append(pieces, requests...), r.verify); err != nil {
		return err
	}
	if err := r.awaitStamps(ctx); err != nil {
		return err
	}
	if n := r.expired.Load(); n > 0 {
		r.notef("keys left out because their TTL has expired: %d", n)
	}
	if n := r.unleased.Load(); n > 0 && (r.own || r.restoresLeases()) {
		r.notef("keys left out because their lease has ended: %d", n)
	} else if n > 0 {
		r.losef("keys left out because this cluster does not have their lease: %d", n)
	}
	for _, t := range histories {
		if c.fromLog {
			r.notef("any leases of keyspace %q that had no keys are not restored, because the log omits them", t.Name)
		}
	}
	if r.partial() {
		return nil
	}
	return r.restoreRights(ctx, c) // last, so that neither clients nor quotas disturb the restore
}

func (r *restorer) restoresLeases() bool {
	return slices.ContainsFunc(r.targets, func(t *target) bool { return t.Name == kv.KeyspaceLeases })
}
