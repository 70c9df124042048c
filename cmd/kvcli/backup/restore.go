package backup

import (
	"context"
	"sync"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// restorer is one run of a restore.
type restorer struct {
	cluster
	journal journal
	targets []*target
	leases  kv.Keyspace                 // ID 0: the cluster has none
	index   func() (kv.Keyspace, error) // of keys that expire: made when the first one comes
}

// Restore writes the keyspaces into a cluster and reads them back, or goes on with a restore that did not come to its end. If the
// chain was opened for one keyspace, as may be another name for it.
func (c *Chain) Restore(ctx context.Context, to *router.Router, as string, o Options) (Summary, error) {
	r := &restorer{cluster: cluster{newRun(o), to}}
	r.index = sync.OnceValues(func() (kv.Keyspace, error) {
		return r.ensure(ctx, &kv.CreateKeyspace{Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange, SplitAt: kv.ExpirySplitAt()})
	})
	if err := r.choose(ctx, c, as); err != nil {
		return Summary{}, err
	}
	if err := r.prepare(ctx); err != nil {
		return Summary{}, err
	}
	if err := r.fill(ctx, c); err != nil {
		r.notef("the restore is not complete: the same command goes on with it; to give it up, drop its keyspaces and %s", r.journal.Name)
		if kv.KindOf(err) == kv.Unavailable { // which would say that nothing was done
			err = kv.Errorf(kv.Timeout, "%s", kv.AsError(err).Message)
		}
		return Summary{}, err
	}
	s := c.Summary
	s.Keyspaces, s.Keys, s.Bytes = len(r.targets), r.progress.Keys, r.progress.Bytes
	_, err := r.admin(ctx, &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: r.journal.Name}})
	if kv.KindOf(err) == kv.NotFound { // the answer was lost
		err = nil
	}
	return s, err
}

// fill loads and verifies. Histories come first: they bring the leases that other keys have.
func (r *restorer) fill(ctx context.Context, c *Chain) error {
	if err := r.advanceTokens(ctx, c.newest); err != nil {
		return err
	}
	total := c.Summary.Bytes
	var histories []*target
	var pieces []piece
	for _, t := range r.targets {
		if t.Scheme != kv.SchemeRevisioned {
			pieces = append(pieces, t.pieces()...)
		} else if r.journal.states[t.ID] != stateVerified { // else it may be in use, and compacted
			histories = append(histories, t)
		}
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
	r.phase("verified", verified.Bytes+r.progress.Bytes)
	r.advance(verified.Keys, verified.Bytes)
	return parallel(ctx, r.Workers, pieces, r.verify)
}
