package revisioned

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

func TestNothingWrong(t *testing.T) {
	for seed := range uint64(40) {
		if fs := Judge(truth(seed, 400)); len(fs) > 0 {
			t.Fatalf("seed %d: %s", seed, fs[0])
		}
	}
}

// lies lists single faults in a history, each with the check that must detect it. tell injects the
// fault, and reports whether it found a suitable operation.
var lies = []struct {
	about string
	check string
	tell  func(h *History) bool
}{
	{"a range has an old value", "ranges see a state", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Range != nil && len(o.Answer.Result.Rows) > 0 }, func(o *Op) {
			o.Answer.Result.Rows = slices.Clone(o.Answer.Result.Rows)
			o.Answer.Result.Rows[0].ModRevision--
		})
	}},
	{"a range lacks a row", "ranges see a state", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Range != nil && len(o.Answer.Result.Rows) > 1 }, func(o *Op) { o.Answer.Result.Rows = o.Answer.Result.Rows[1:] })
	}},
	{"a range counts wrong", "ranges see a state", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Range != nil }, func(o *Op) { o.Answer.Result.Count++ })
	}},
	{"a range forgets that there is more", "ranges see a state", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Range != nil && o.Answer.Result.More }, func(o *Op) { o.Answer.Result.More = false })
	}},
	{"a range is of an old state", "real time", func(h *History) bool {
		q := &kv.Range{Keys: kv.Keys{Key: key(0)}}
		o := &Op{Asked: &kv.RevisionedRequest{Range: q}, Call: last(h) + 1, Return: last(h) + 2, Answer: &kv.RevisedAnswer{Revision: h.End - 1}}
		o.Answer.Result = rangeResult(q, replayed(h).rows(q.Keys, h.End-1))
		h.Ops = append(h.Ops, o)
		return true
	}},
	{"a comparison holds that does not", "transactions replay", func(h *History) bool {
		return with(h, func(o *Op) bool {
			return o.Asked.Transaction != nil && len(o.Asked.Transaction.Compares) > 0 && !o.Answer.Succeeded && !o.wrote()
		}, func(o *Op) {
			o.Asked.Transaction.Compares = nil
		})
	}},
	{"a put says that something else was there", "transactions replay", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.wrote() && len(o.Answer.Results[0].Rows) > 0 }, func(o *Op) { o.Answer.Results[0].Rows = nil })
	}},
	{"two writes have one revision", "revisions are unique", func(h *History) bool {
		return with(h, (*Op).wrote, func(o *Op) { h.Ops = append(h.Ops, o) })
	}},
	{"an acknowledged write is gone", "acknowledged writes survive", func(h *History) bool {
		for i := len(h.Log) - 1; i > 0; i-- {
			if h.Log[i].ModRevision < h.End {
				h.Log, h.End = h.Log[:i+1], h.Log[i].ModRevision
				return slices.ContainsFunc(h.Ops, func(o *Op) bool { return o.wrote() && o.Answer.Revision > h.End })
			}
		}
		return false
	}},
	{"a revision is left out", "revisions are dense", func(h *History) bool {
		r := h.End / 2
		h.Log = slices.DeleteFunc(h.Log, func(c kv.Change) bool { return c.ModRevision == r })
		return true
	}},
	{"a write was refused and done", "refused is final", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.wrote() && o.Asked.Transaction.Then[0].Put != nil && o.Answer.Succeeded }, func(o *Op) { o.Answer, o.Refused = nil, kv.Unavailable })
	}},
	{"a write comes out of nowhere", "no ghosts", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.wrote() && o.Asked.Transaction.Then[0].Put != nil && o.Answer.Succeeded }, func(o *Op) {
			h.Ops = slices.DeleteFunc(h.Ops, func(x *Op) bool { return x == o })
		})
	}},
	{"a write without an answer is done twice", "no ghosts", func(h *History) bool {
		return with(h, func(o *Op) bool {
			return o.wrote() && o.Asked.Transaction.Then[0].Put != nil && len(o.Asked.Transaction.Compares) == 0 && !o.Asked.Transaction.Then[0].Put.KeepLease
		}, func(o *Op) {
			_, d := replayed(h).do(o.Asked.Transaction, h.End)
			o.Answer, o.Return = nil, check.Never
			h.Log, h.End = append(h.Log, d.changes...), h.End+1
		})
	}},
	{"a watcher misses a change", "watchers see everything", func(h *History) bool {
		return with(h, watched(1), func(o *Op) { o.Answer.Changes = o.Answer.Changes[:len(o.Answer.Changes)-1] })
	}},
	{"a watcher misses the first change", "watchers see everything", func(h *History) bool {
		return with(h, watched(1), func(o *Op) { o.Answer.Changes = o.Answer.Changes[1:] })
	}},
	{"a watcher gets a change twice", "watchers see everything", func(h *History) bool {
		return with(h, watched(1), func(o *Op) {
			o.Answer.Changes = append(slices.Clone(o.Answer.Changes), o.Answer.Changes[len(o.Answer.Changes)-1])
		})
	}},
	{"a watcher gets changes out of order", "watchers see everything", func(h *History) bool {
		return with(h, watched(2), func(o *Op) {
			o.Answer.Changes = slices.Clone(o.Answer.Changes)
			o.Answer.Changes[0], o.Answer.Changes[1] = o.Answer.Changes[1], o.Answer.Changes[0]
		})
	}},
	{"a watcher is told of a mark before its changes", "watchers see everything", func(h *History) bool {
		return with(h, func(o *Op) bool { return watched(1)(o) && o.Answer.Revision > o.Answer.Changes[0].ModRevision }, func(o *Op) { o.Answer.Changes = nil })
	}},
	{"a watcher gets the wrong value of before", "watchers see what was before", func(h *History) bool {
		return with(h, func(o *Op) bool { return watched(1)(o) && o.Answer.Changes[0].Previous != nil }, func(o *Op) {
			was := *o.Answer.Changes[0].Previous
			was.Version++
			o.Answer.Changes = slices.Clone(o.Answer.Changes)
			o.Answer.Changes[0].Previous = &was
		})
	}},
	{"a read below a compaction is answered", "compaction is final", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Compact != nil && o.Asked.Compact.Revision > 2 }, func(o *Op) {
			q := &kv.Range{Keys: kv.Keys{Key: key(0)}, Revision: o.Asked.Compact.Revision - 1}
			a := &kv.RevisedAnswer{Revision: h.End, Result: rangeResult(q, replayed(h).rows(q.Keys, q.Revision))}
			h.Ops = append(h.Ops, &Op{Asked: &kv.RevisionedRequest{Range: q}, Call: last(h) + 1, Return: last(h) + 2, Answer: a})
		})
	}},
	{"a read above all compactions is refused", "compaction keeps the rest", func(h *History) bool {
		h.Ops = append(h.Ops, &Op{Asked: &kv.RevisionedRequest{Range: &kv.Range{Revision: h.End}}, Call: last(h) + 1, Return: last(h) + 2, Refused: kv.TooOld})
		return true
	}},
	{"a revision that is there is refused", "what was seen stays", func(h *History) bool {
		h.Ops = append(h.Ops, &Op{Asked: &kv.RevisionedRequest{Range: &kv.Range{Revision: h.End}}, Call: last(h) + 1, Return: last(h) + 2, Refused: kv.Future})
		return true
	}},
	{"a key is said to be absent", "refusals have a reason", func(h *History) bool {
		put := &kv.RevisionPut{Key: h.Log[len(h.Log)-1].Key, KeepValue: true}
		h.Ops = append(h.Ops, &Op{Asked: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: put}}}}, Call: last(h) + 1, Return: last(h) + 2, Refused: kv.NotFound})
		return !h.Log[len(h.Log)-1].Deleted
	}},
	{"a transaction is called invalid that is not", "refusals have a reason", func(h *History) bool {
		put := &kv.RevisionPut{Key: key(0)}
		h.Ops = append(h.Ops, &Op{Asked: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: put}}}}, Call: last(h) + 1, Return: last(h) + 2, Refused: kv.Invalid})
		return true
	}},
	{"replicas differ", "replicas are equal", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Digest != nil }, func(o *Op) {
			a := *o.Answer
			a.Digest++
			h.Ops = append(h.Ops, &Op{Asked: o.Asked, Call: o.Call, Return: o.Return, Answer: &a})
		})
	}},
	{"a lease ends early", "leases live as long as promised", func(h *History) bool {
		revoked := map[kv.LeaseID]bool{}
		for _, o := range h.Ops {
			if q := o.Asked.Lease; q != nil {
				revoked[q.Revoke] = true
			}
		}
		return with(h, func(o *Op) bool {
			q := o.Asked.Lease
			return q != nil && len(q.Renew) > 0 && o.Answer.Leases[0].TTL > 0 && !revoked[q.Renew[0]]
		}, func(o *Op) {
			h.Ops = append(h.Ops, &Op{Asked: o.Asked, Call: o.Return + 1, Return: o.Return + check.Time(leaseTime/2), Answer: &kv.RevisedAnswer{Revision: o.Answer.Revision, Leases: []kv.LeaseState{{ID: o.Asked.Lease.Renew[0]}}}})
		})
	}},
	{"a dead lease is renewed", "dead leases stay dead", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Lease != nil && o.Asked.Lease.Revoke != 0 }, func(o *Op) {
			id := o.Asked.Lease.Revoke
			h.Ops = append(h.Ops, &Op{Asked: &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{id}}}, Call: last(h) + 1, Return: last(h) + 2, Answer: &kv.RevisedAnswer{Revision: h.End, Leases: []kv.LeaseState{{ID: id, TTL: leaseTime}}}})
		})
	}},
	{"a lease is granted twice", "leases are unique", func(h *History) bool {
		return with(h, func(o *Op) bool { return o.Asked.Lease != nil && o.Asked.Lease.Grant != nil }, func(o *Op) { h.Ops = append(h.Ops, o) })
	}},
	{"a lease has a key that it has not", "leases know their keys", func(h *History) bool {
		return with(h, func(o *Op) bool {
			return o.Asked.Lease != nil && o.Asked.Lease.Look != nil && o.Answer.Leases[0].TTL > 0
		}, func(o *Op) {
			o.Answer.Leases[0].Keys = append(o.Answer.Leases[0].Keys, key(9))
		})
	}},
}

// last returns the time at which a history ended.
func last(h *History) (t check.Time) {
	for _, o := range h.Ops {
		if o.Return != check.Never {
			t = max(t, o.Return)
		}
	}
	return t
}

// replayed returns the model after replaying a history.
func replayed(h *History) *model {
	j := newJudge(h)
	j.claim()
	j.hear()
	j.replay()
	return j.m
}

// with changes the first answered operation of a kind in the second half of a history.
func with(h *History, kind func(*Op) bool, change func(*Op)) bool {
	for _, o := range h.Ops[len(h.Ops)/2:] {
		if o.Answer != nil && kind(o) {
			change(o)
			return true
		}
	}
	return false
}

// watched returns a predicate for watch responses with at least the given number of changes.
func watched(least int) func(*Op) bool {
	return func(o *Op) bool { return o.Asked.Changes != nil && len(o.Answer.Changes) >= least }
}

func TestLiesAreSeen(t *testing.T) {
	const seeds = 12
	for _, lie := range lies {
		told, seen := 0, 0
		for seed := range uint64(seeds) {
			h := truth(seed, 400)
			if !lie.tell(h) {
				continue
			}
			told++
			fs := Judge(h)
			if slices.ContainsFunc(fs, func(f Finding) bool { return f.Check == lie.check }) {
				seen++
			} else {
				t.Logf("%s, seed %d: %v", lie.about, seed, fs)
			}
		}
		if told == 0 || seen < told {
			t.Errorf("%s: seen by %q in %d of %d histories", lie.about, lie.check, seen, told)
		}
	}
}

// TestExpiryIsNoEarlierThanPromised checks that a lease may expire early only by the history's
// clock drift, and that pauses do not count toward its TTL.
func TestExpiryIsNoEarlierThanPromised(t *testing.T) {
	renew := &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{1}}}
	pause := Pause{From: check.Time(time.Second), To: check.Time(2 * time.Second)}
	for _, c := range []struct {
		gone  time.Duration
		still []Pause
		found int
	}{
		{1990 * time.Millisecond, nil, 0},
		{1970 * time.Millisecond, nil, 1},
		{2790 * time.Millisecond, []Pause{pause}, 0},
		{2770 * time.Millisecond, []Pause{pause}, 1},
	} {
		h := &History{Drift: 0.01, End: 1, Still: c.still, Ops: []*Op{
			{Asked: &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: leaseTime}}}, Call: 0, Return: 5, Answer: &kv.RevisedAnswer{Revision: 1, Leases: []kv.LeaseState{{ID: 1, TTL: leaseTime}}}},
			{Asked: renew, Call: 10, Return: check.Time(c.gone), Answer: &kv.RevisedAnswer{Revision: 1, Leases: []kv.LeaseState{{ID: 1}}}},
		}}
		if fs := Judge(h); len(fs) != c.found {
			t.Errorf("gone after %v, with pauses %v: %v", c.gone, c.still, fs)
		}
	}
}

// TestLeaseEndsAtOnce checks that the end of a lease must delete exactly its keys, in one revision.
func TestLeaseEndsAtOnce(t *testing.T) {
	put := func(r kv.Revision, k kv.Key, lease kv.LeaseID) *Op {
		return &Op{
			Asked: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: &kv.RevisionPut{Key: k, Lease: lease}}}}},
			Call:  check.Time(r), Return: check.Time(r) + 1, Answer: &kv.RevisedAnswer{Revision: r, Succeeded: true, Results: make([]kv.Result, 1)},
		}
	}
	ops := []*Op{put(2, key(0), 1), put(3, key(1), 1), put(4, key(2), 2)}
	for _, c := range []struct {
		gone  []int
		found string
	}{{[]int{0, 1}, ""}, {[]int{2}, ""}, {[]int{0}, "leases end at once"}, {[]int{0, 1, 2}, "no ghosts"}, {[]int{1, 2}, "no ghosts"}} {
		h := &History{Ops: ops, End: 5}
		for _, o := range ops {
			_, d := newModel().do(o.Asked.Transaction, o.Answer.Revision-1)
			h.Log = append(h.Log, d.changes...)
		}
		for _, i := range c.gone {
			h.Log = append(h.Log, kv.Change{KeyValue: kv.KeyValue{Key: key(i), ModRevision: 5}, Deleted: true})
		}
		if fs := Judge(h); len(fs) > 1 || (len(fs) > 0) != (c.found != "") || len(fs) > 0 && fs[0].Check != c.found {
			t.Errorf("keys %d go: %v", c.gone, fs)
		}
	}
}
