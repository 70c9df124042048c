package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Revisions selects the revision at which a revisioned keyspace continues after a restore or
// import. It implements pflag.Value.
type Revisions uint8

// The modes differ in how they treat revisions that clients of the source may have seen but that
// the copy lacks.
const (
	// RevisionsJump skips those revisions, and rejects reads and watches that start at one of them.
	RevisionsJump Revisions = iota
	// RevisionsExact continues at the copy's last revision, and therefore reuses those revisions.
	RevisionsExact
	// RevisionsCompact skips those revisions and discards the history, which forces every client to
	// reread its data.
	RevisionsCompact
)

var revisionsNames = []string{"jump", "exact", "compact"}

// String returns the name that Set accepts.
func (r Revisions) String() string { return revisionsNames[r] }

// Type returns the placeholder shown in a command's help.
func (r Revisions) Type() string { return "MODE" }

// Set parses the name of a mode.
func (r *Revisions) Set(name string) error {
	i := slices.Index(revisionsNames, name)
	if i < 0 {
		return errors.New("must be jump, exact or compact")
	}
	*r = Revisions(i)
	return nil
}

// EndImport modifies the last page of an import, so that the named keyspace continues at the
// revision that o.Revisions selects.
func EndImport(ctx context.Context, to *router.Router, name string, last *kv.Import, o Options) error {
	c := cluster{newRun(o), to}
	if err := c.endImport(ctx, name, last, o.Revisions); err != nil {
		return err
	}
	return c.checkLosses("drop the keyspace, and import it with --revisions compact or exact")
}

// endImport adds the revision jump to the last page of an import, so that both form one log entry
// and no write can come between them (rule R29).
func (c cluster) endImport(ctx context.Context, name string, last *kv.Import, mode Revisions) error {
	if mode != RevisionsExact {
		to, err := c.jumpTarget(ctx, name, last.Newest)
		if err != nil {
			return err
		}
		last.Gaps = append(last.Gaps, kv.RevisionGap{After: last.Newest, To: to})
		last.Newest = to
	}
	if len(last.Gaps) == 0 {
		return nil
	}
	switch {
	case mode == RevisionsCompact:
	case len(last.Gaps) > kv.RevisionGapsMax:
		c.losef("discarding the history of keyspace %q: its revision has jumped more than %d times", name, kv.RevisionGapsMax)
	default:
		return nil
	}
	last.Compacted = last.Gaps[len(last.Gaps)-1].To
	last.Gaps = nil
	return nil
}

// clockWaitMax is how long a restore waits for cluster time, in microseconds, to exceed a
// revision number. kvd recover sets revisions up to 10 s ahead of the clock by default, so the wait
// is longer than that.
const clockWaitMax = 15 * time.Second

// jumpTarget returns the revision at which a restored keyspace continues, which kv.JumpTarget
// derives from a new timestamp. If newest, the keyspace's last revision, is slightly ahead of the
// cluster's clock in microseconds, it waits for the clock to catch up.
func (c cluster) jumpTarget(ctx context.Context, name string, newest kv.Revision) (kv.Revision, error) {
	const poll = 100 * time.Millisecond
	for left := clockWaitMax; ; left -= poll {
		topology, err := c.topology(ctx, "")
		if err != nil {
			return 0, err
		}
		// Obtain the timestamp from the newest keyspace first. That is usually the one in which the
		// restore records its progress, so other keyspaces need not be available.
		slices.SortFunc(topology.Keyspaces, func(a, b kv.Keyspace) int { return cmp.Compare(b.ID, a.ID) })
		now, err := c.newTimestampIn(ctx, topology.Keyspaces, topology.Heard)
		if err != nil {
			return 0, err
		}
		to, byClock := kv.JumpTarget(now, newest)
		if byClock {
			return to, nil
		}
		if _, soon := kv.JumpTarget(now+kv.MakeTimestamp(left.Milliseconds(), 0), newest); !soon {
			c.notef("revision %d of keyspace %q is ahead of the cluster's clock, so it jumps by a fixed amount: "+
				"restoring the same data again would reuse revisions; check the nodes' clocks", newest, name)
			return to, nil
		}
		if !c.router.Wait(ctx, poll) {
			return 0, context.Cause(ctx)
		}
	}
}

func (r *restorer) revisionsOf(t *target) Revisions {
	if t.Name == kv.KeyspaceLeases {
		return RevisionsJump
	}
	return r.Revisions
}

// advanceTokens makes future fencing tokens greater than every token that the backed-up cluster
// issued (rule R32). Tokens are revisions of kv.KeyspaceLeases, and any restored keyspace may
// contain a fence.
func (r *restorer) advanceTokens(ctx context.Context, m *manifest) error {
	if r.restoresLeases() {
		return nil // restoring the lease keyspace itself advances the fencing tokens
	}
	leases, err := r.ensure(ctx,
		&kv.CreateKeyspace{Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned, Partitions: 1})
	if err != nil {
		return err
	}
	var newest kv.Revision
	for _, k := range m.Keyspaces {
		if k.Name == kv.KeyspaceLeases && k.History != nil {
			newest = k.History.Revision
		}
	}
	to, err := r.jumpTarget(ctx, leases.Name, newest)
	if err != nil {
		return err
	}
	jump := &kv.RevisionedRequest{Jump: &kv.Jump{To: to}}
	if _, err = r.revisioned(ctx, leases, jump); kv.KindOf(err) != kv.Limit {
		return err
	}
	// The lease keyspace has too many ranges of skipped revisions to add another, so compact it.
	// Its history is not needed, because clients that cannot resume reread the current state.
	a, err := r.state(ctx, leases)
	if err == nil {
		_, err = r.revisioned(ctx, leases, &kv.RevisionedRequest{Compact: &kv.Compact{Revision: a.Revision}})
	}
	if err == nil || kv.KindOf(err) == kv.TooOld {
		_, err = r.revisioned(ctx, leases, jump)
	}
	return err
}

// gaps returns the revision gaps of a restored history. It combines all layers, because a later
// backup omits the gaps that its cluster had compacted.
func (s stack) gaps() (all kv.RevisionGaps) {
	after := s[0].History.Compacted
	for _, l := range s {
		all = append(all, l.History.Gaps.Between(after, l.History.Revision)...)
		after = l.History.Revision
	}
	return all
}
