package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// Revisions says where a revisioned keyspace continues after its history has been written. It
// implements the Value of a command-line flag.
type Revisions uint8

// The choices. Clients of the source may have seen revisions that the copy lacks.
const (
	// RevisionsJump skips those revisions, and refuses reads and watches that start among them.
	RevisionsJump Revisions = iota
	// RevisionsExact continues at the copy's last revision, and so uses them again.
	RevisionsExact
	// RevisionsCompact jumps and discards the history, so that every client has to read again.
	RevisionsCompact
)

var revisionsNames = []string{"jump", "exact", "compact"}

// String returns the name that Set accepts.
func (r Revisions) String() string { return revisionsNames[r] }

// Type names the kind of value in a command's help.
func (r Revisions) Type() string { return "MODE" }

// Set parses a name.
func (r *Revisions) Set(name string) error {
	i := slices.Index(revisionsNames, name)
	if i < 0 {
		return errors.New("it is jump, exact or compact")
	}
	*r = Revisions(i)
	return nil
}

// EndImport changes the last page of an import into the named keyspace as o.Revisions says.
func EndImport(ctx context.Context, to *router.Router, name string, last *kv.Import, o Options) error {
	return cluster{newRun(o), to}.endImport(ctx, name, last, o.Revisions)
}

// endImport adds the jump to the last page, so that both are one log entry and no write can come
// between them (rule R29).
func (c cluster) endImport(ctx context.Context, name string, last *kv.Import, mode Revisions) error {
	if mode != RevisionsExact {
		to, err := c.jumpTarget(ctx, name, last.Newest)
		if err != nil {
			return err
		}
		last.Newest, last.Gaps = to, append(last.Gaps, kv.RevisionGap{After: last.Newest, To: to})
	}
	if len(last.Gaps) == 0 {
		return nil
	}
	version, err := c.version(ctx)
	switch {
	case err != nil:
		return err
	case mode == RevisionsCompact:
	case version < kv.VersionGaps:
		c.notef("keyspace %q loses its history: only a cluster at version %d can keep it across a jump of the revision", name, kv.VersionGaps)
	case len(last.Gaps) > kv.RevisionGapsMax:
		c.notef("keyspace %q loses its history: its revision has jumped more than %d times", name, kv.RevisionGapsMax)
	default:
		return nil
	}
	last.Compacted, last.Gaps = last.Gaps[len(last.Gaps)-1].To, nil
	return nil
}

// clockWaitMax is how long a restore waits for the cluster's clock to pass a revision. It exceeds
// the default clock margin of kvd recover, by which a recent jump may lead the clock.
const clockWaitMax = 15 * time.Second

// jumpTarget is kv.JumpTarget at a new timestamp.
func (c cluster) jumpTarget(ctx context.Context, name string, newest kv.Revision) (kv.Revision, error) {
	const poll = 100 * time.Millisecond
	for left := clockWaitMax; ; left -= poll {
		topology, err := c.topology(ctx, "")
		if err != nil {
			return 0, err
		}
		// The newest keyspace is usually the restore's journal, so other keyspaces need not be available.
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

func (c cluster) version(ctx context.Context) (kv.Version, error) {
	a, err := c.admin(ctx, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	if err != nil {
		return 0, err
	}
	return a.Status.Version, nil
}

func (r *restorer) revisionsOf(t *target) Revisions {
	if t.Name == kv.KeyspaceLeases {
		return RevisionsJump
	}
	return r.Revisions
}

// advanceTokens makes later fencing tokens exceed all that the backup's cluster gave (rule R32).
// Tokens are revisions of kv.KeyspaceLeases, and any restored keyspace may hold a fence.
func (r *restorer) advanceTokens(ctx context.Context, m *manifest) error {
	if slices.ContainsFunc(r.targets, func(t *target) bool { return t.Name == kv.KeyspaceLeases }) {
		return nil // its import jumps
	}
	version, err := r.version(ctx)
	if err != nil {
		return err
	}
	if version < kv.VersionGaps {
		r.notef("fencing tokens may repeat, and restored fences may refuse new lock owners: only a cluster at version %d can advance its tokens", kv.VersionGaps)
		return nil
	}
	leases, err := r.ensure(ctx, &kv.CreateKeyspace{Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned, Partitions: 1})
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
	jump := &kv.Revised{Jump: &kv.Jump{To: to}}
	if _, err = r.revised(ctx, leases, jump); kv.KindOf(err) != kv.Limit {
		return err
	}
	// It has too many gaps. Nobody needs its history: clients that lose their place read again.
	a, err := r.state(ctx, leases)
	if err == nil {
		_, err = r.revised(ctx, leases, &kv.Revised{Compact: &kv.Compact{Revision: a.Revision}})
	}
	if err == nil || kv.KindOf(err) == kv.TooOld {
		_, err = r.revised(ctx, leases, jump)
	}
	return err
}

// gaps are those of a restored history. A later backup omits the gaps that its cluster had compacted.
func (s stack) gaps() (all kv.RevisionGaps) {
	after := s[0].History.Compacted
	for _, l := range s {
		all = append(all, l.History.Gaps.Between(after, l.History.Revision)...)
		after = l.History.Revision
	}
	return all
}
