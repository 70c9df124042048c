// Package undo reverts the changes that an interval made to the keys under a prefix. It reads old
// versions and writes them in new commits, so it never alters history or touches a lock.
//
//	window.go     reads the interval's changes for a bounded range of keys, and finds the old values
//	item.go       decides the outcome for one key
//	batch.go      leaves out the keys that have changed since or have expired, and writes the others
//	ordinary.go   the requests for range and hash keyspaces; lifetimes.go finds their TTLs and leases
//	unswept.go    finds the keys of ended leases that were not yet deleted when the interval ended
//	indexed.go    finds both in the expiry index of a cluster at version 12
//	revisioned.go the requests for etcd keyspaces
//
// An undo stores no progress. Its own commits are later writes like any other, so a repetition
// leaves their keys alone.
package undo

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Point is a timestamp or, in a revisioned keyspace, a revision.
type Point uint64

// Options selects the changes to undo.
type Options struct {
	Keyspace     kv.Keyspace
	Prefix       []byte
	End          []byte // if set, ends the range before the end of Prefix
	After, Until Point  // the interval excludes After and includes Until
	// AllChanges returns every changed key to its state at After. Otherwise the keys that the
	// interval deleted get the last value that it deleted.
	AllChanges bool
	Timeout    time.Duration // of one request
}

// spans returns the full keys under the prefix.
func (o *Options) spans() []kv.Span {
	q := router.ScanQuery{Keyspace: o.Keyspace, Start: o.Prefix, End: kv.PrefixEnd(o.Prefix)}
	if o.End != nil {
		q.End = o.End
	}
	return q.Spans()
}

// Outcome is the result for one key.
type Outcome int

// The outcomes. Only Restored, Removed, Repeated and RemovedUnleased can involve a write.
const (
	Restored  Outcome = iota // the key gets its old value
	Removed                  // the key is deleted, because it had no value before the interval, or one that has expired
	Done                     // the only later write had the effect of the undo
	Skipped                  // the key was written after the interval
	Expired                  // the TTL of the old value has elapsed
	Recreated                // the interval deleted the key and wrote it again
	Repeated                 // the interval deleted several values of the key, and the undo covers only the last
	// A lease may have been revoked by mistake, and nothing records whether it was, or when it ended.
	Unleased        // the old value cannot return, because its lease has ended
	RemovedUnleased // like Removed, for the same reason
	outcomes
)

// NeedsCheck reports whether the undo leaves some change of such a key unreverted.
func (o Outcome) NeedsCheck() bool {
	return o == Skipped || o == Recreated || o == Repeated || o == Unleased || o == RemovedUnleased
}

// Counts holds the number of keys for each Outcome.
type Counts [outcomes]int64

// Removals returns the number of keys that the undo deletes.
func (n Counts) Removals() int64 { return n[Removed] + n[RemovedUnleased] }

// version is the state of a key from one Point on.
type version struct {
	key    kv.Key
	at     Point
	exists bool
	value  []byte
	life   kv.Lifetime // with an explicit Start; zero if it is in the expiry index
}

// keyspace hides the differences between timestamps and revisions. Reads retry transient errors.
type keyspace interface {
	// now returns a Point that includes every acknowledged write.
	now(ctx context.Context) (Point, *kv.Error)
	// hold asks the cluster to retain the interval's versions.
	hold(ctx context.Context) (release func())
	// narrow returns the end of a first part of s with about n changed keys, or s.End if it cannot tell.
	narrow(ctx context.Context, s kv.Span, n int) (kv.Key, *kv.Error)
	// changes visits the versions in (after, upTo], oldest first for each key. visit may lower s.End.
	changes(ctx context.Context, s *kv.Span, after, upTo Point, visit func(version)) *kv.Error
	// before returns a page of the keys in s as they were before the interval, and the page's end.
	before(ctx context.Context, s kv.Span, n int) ([]version, kv.Key, *kv.Error)
	// findLifetimes sets the field life of each item.
	findLifetimes(ctx context.Context, items []*item) *kv.Error
	// unswept returns the keys that outlasted the interval, although it may have ended their leases.
	unswept(ctx context.Context) (map[string]bool, *kv.Error)
	// write makes one attempt to revert all items, which were unchanged up to checked. It fails with
	// Conflict if one has changed since, or else counts the change in the item.
	write(ctx context.Context, items []*item, checked Point) *kv.Error
}

// Undo is one interval that can be planned and applied. It is not safe for concurrent use.
type Undo struct {
	cluster
	keys                  keyspace
	indexed               *indexed // the same as keys at cluster version 12, and otherwise nil
	release               func()
	windowKeys, batchKeys int
}

// Open validates the options, and holds the old versions until Close is called.
func Open(ctx context.Context, r *router.Router, o Options) (*Undo, *kv.Error) {
	switch {
	case o.Keyspace.Own():
		return nil, kv.Errorf(kv.Invalid, "keyspace %q is internal, and an undo would corrupt it: name the keyspace of your keys", o.Keyspace.Name)
	case o.After == 0 || o.After >= o.Until:
		return nil, kv.Errorf(kv.Invalid, "the interval after %d until %d is invalid: --after must be positive and precede --until; for a single commit, give it to --since and --until", o.After, o.Until)
	}
	u := &Undo{cluster: cluster{o, r}, windowKeys: windowKeysMax, batchKeys: batchKeysMax}
	u.keys = &revisioned{u.cluster}
	if o.Keyspace.Scheme != kv.SchemeRevisioned {
		if err := o.Keyspace.CheckReadAt(kv.Timestamp(o.After)); err != nil {
			return nil, err
		}
		old, err := query.Indexed(ctx, r, o.Keyspace.Name, kv.Timestamp(o.After))
		if err != nil {
			return nil, err
		}
		keys := &ordinary{cluster: u.cluster, lifetimes: !old}
		u.keys = keys
		if old {
			u.indexed = &indexed{ordinary: keys}
			u.keys = u.indexed
		}
	}
	now, err := u.keys.now(ctx)
	if err != nil {
		return nil, err
	}
	// A read waits for a timestamp that the oracle is about to reach.
	if o.Until > now && (o.Keyspace.Scheme == kv.SchemeRevisioned || !router.IsPresent(kv.Timestamp(o.Until))) {
		return nil, kv.Errorf(kv.Future, "the interval ends at %d, but keyspace %q has only reached %d: choose an earlier --until", o.Until, o.Keyspace.Name, now)
	}
	u.release = u.keys.hold(ctx)
	return u, nil
}

// Close releases the old versions.
func (u *Undo) Close() { u.release() }

// Plan reports the outcome that Apply would now have for each user key, and writes nothing.
func (u *Undo) Plan(ctx context.Context, report func([]byte, Outcome)) (Counts, *kv.Error) {
	p := pass{Undo: u, report: report}
	err := p.run(ctx)
	return p.counts, err
}

// Apply reverts the keys and reports each outcome. After an error, some keys may have been reverted.
func (u *Undo) Apply(ctx context.Context, report func([]byte, Outcome)) (Counts, *kv.Error) {
	p := pass{Undo: u, report: report, writes: true}
	err := p.run(ctx)
	if err != nil && transient(err) { // these kinds would claim that nothing was written
		err = kv.Errorf(kv.Ambiguous, "the undo is incomplete, so run it again: %s", err.Quote())
	}
	return p.counts, err
}

// pass is one call of Plan or Apply.
type pass struct {
	*Undo
	writes bool
	report func([]byte, Outcome)
	counts Counts
	// unswept holds the keys of keyspace.unswept that have not been reported yet.
	unswept map[string]bool
}

func (p *pass) run(ctx context.Context) (err *kv.Error) {
	if p.unswept, err = p.keys.unswept(ctx); err != nil {
		return err
	}
	for _, rest := range p.spans() {
		for !rest.IsEmpty() {
			items, end, err := p.readWindow(ctx, rest)
			for err == nil && len(items) > 0 {
				var batch []*item
				if batch, items, err = p.nextBatch(ctx, items); err == nil {
					err = p.settle(ctx, batch, p.Until)
				}
			}
			if err != nil {
				return err
			}
			rest.Start = end
		}
	}
	for _, key := range slices.Sorted(maps.Keys(p.unswept)) {
		p.conclude(kv.Key(key), Unleased)
	}
	return nil
}

// conclude counts and reports the one outcome of a key.
func (p *pass) conclude(key kv.Key, o Outcome) {
	if p.unswept[string(key)] && !o.NeedsCheck() {
		o = Unleased
	}
	delete(p.unswept, string(key))
	p.counts[o]++
	p.report(p.Keyspace.UserKey(key), o)
}
