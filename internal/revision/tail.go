package revision

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// Tail serves requests for the newest changes on a follower, from the committed entries of its own
// log. It handles only ordinary revisions. In every other case its response makes no
// progress, and the sender asks the leader. It must be used only from the node's event loop.
//
// Deprecated: Nodes read changes at the leader.
type Tail struct {
	ring     ring // empty, with from 0, until the first revision arrives
	bytesMax int
	// skipped is the last index that Add may have missed. Until that is applied, the engine may lack
	// a previous value that is not in latest either.
	skipped, applied kv.LogIndex

	unapplied      txn.FIFO[tailEntry]
	unappliedBytes int
	latest         map[string]*change // the newest change to each key in unapplied
}

// tailEntry holds the changes of one log entry, which point into its data.
type tailEntry struct {
	index   kv.LogIndex
	changes []change
	bytes   int
}

// tailBytesMax bounds both the recent and the unapplied entries of a Tail, and so the time for which
// a follower that is catching up decodes entries on its event loop.
const tailBytesMax = 4 << 20

// notRead stands for a previous value that must be read from the engine. It is never modified.
var notRead = &kv.KeyValue{}

// NewTail returns a Tail for this replica. The caller must pass it every entry after the index
// skipped, and may pass earlier ones.
func (p *Partition) NewTail(skipped kv.LogIndex) *Tail {
	return &Tail{bytesMax: min(p.opts.RecentBytesMax, tailBytesMax), skipped: skipped, latest: map[string]*change{}}
}

// Newest returns the newest revision that the tail has received, or 0.
func (t *Tail) Newest() kv.Revision { return t.ring.from + kv.Revision(t.ring.entries.Len()) }

// Applied notifies the tail that the entries up to index are in the engine.
func (t *Tail) Applied(index kv.LogIndex) {
	t.applied = index
	for t.unapplied.Len() > 0 && t.unapplied.At(0).index <= index {
		e, _ := t.unapplied.Pop()
		t.unappliedBytes -= e.bytes
		for i := range e.changes {
			if c := &e.changes[i]; t.latest[string(c.Key)] == c {
				delete(t.latest, string(c.Key))
			}
		}
	}
}

// Add appends the next committed entry. If it returns false, the tail cannot continue, and must be
// discarded.
func (t *Tail) Add(index kv.LogIndex, data []byte) bool {
	changes, ok := decodeChanges(data, tailBytesMax-t.unappliedBytes)
	if len(changes) == 0 || !ok {
		return ok
	}
	e := tailEntry{index, changes, len(data) + len(changes)*kv.ChangeOverheadBytes}
	t.unapplied.Push(e)
	t.unappliedBytes += e.bytes
	if t.ring.from == 0 {
		t.ring.from = changes[0].ModRevision - 1
	}
	for len(changes) > 0 {
		revision, n := changes[0].ModRevision, 0
		if revision != t.Newest()+1 { // after a jump or a snapshot
			return false
		}
		for ; n < len(changes) && changes[n].ModRevision == revision; n++ {
			t.link(&changes[n])
		}
		x := ringEntry{revision: revision, changes: changes[:n]}
		changes = changes[n:]
		if len(changes) == 0 {
			x.bytes = e.bytes // the entry stays in memory as long as its last revision
		}
		t.ring.push(x, t.bytesMax)
	}
	return true
}

// link sets the previous state of a change, as far as it is known without the engine.
func (t *Tail) link(c *change) {
	switch before := t.latest[string(c.Key)]; {
	case c.Version == 1:
		c.previous.known = true
	case before != nil:
		c.previous = previous{known: true, value: new(before.KeyValue)}
	default:
		c.previous.value = notRead
	}
	t.latest[string(c.Key)] = c
}

var errNotListed = kv.Errorf(kv.Internal, "the entry does not list its changes, or has too many")

// decodeChanges returns the changes of a log entry. It returns false if they take more than bytesMax,
// if the entry may have changes that it does not list, or if it is corrupt, which the applier reports.
func decodeChanges(data []byte, bytesMax int) (changes []change, ok bool) {
	bytesMax -= len(data)
	if bytesMax < 0 {
		return nil, false
	}
	err := command.Each(data, func(c *command.Command) *kv.Error {
		bytesMax -= len(c.Versions) * kv.ChangeOverheadBytes
		if bytesMax < 0 || c.Kind != command.KindRevise {
			return errNotListed
		}
		for _, v := range c.Versions {
			x, err := changeOf(&mvcc.Changed{
				Key:     v.Key,
				Version: mvcc.Version{Timestamp: kv.Timestamp(c.Revision), Value: v.Value, Tombstone: v.Tombstone},
			})
			if err != nil {
				return kv.AsError(err)
			}
			changes = append(changes, change{KeyValue: x.KeyValue, deleted: x.Deleted})
		}
		return nil
	})
	return changes, err == nil
}

// Covers reports whether the tail can serve a request, now or when it has the next revision.
func (t *Tail) Covers(q *kv.Changes) bool {
	return t.ring.from != 0 && q.After >= t.ring.from &&
		t.applied >= t.skipped && !q.Piece && q.Before == 0
}

// Read returns the task that serves a request. The tail must cover it, and have a revision after
// q.After. The caller must set the task's request ID, partition and term.
func (t *Tail) Read(q *kv.Changes) *view.Task {
	return &view.Task{Serve: true, Look: &tailLook{q: q, page: t.ring.page(q, q.After, t.Newest())}}
}

// tailLook completes a page of a Tail with the previous values that are in the engine.
type tailLook struct {
	q    *kv.Changes
	page page
}

// Length classifies the read by the number of keys that it may look up.
func (x *tailLook) Length() view.Length {
	if len(x.page.changes) > view.ShortScanKeysMax {
		return view.Long
	}
	return view.Short
}

// Execute reads the previous values from the engine.
func (x *tailLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	gc, held := r.GCThreshold(t.Partition)
	if !held {
		return view.Failed(replicaRemoved(t.Partition))
	}
	result, _ := x.complete(t, gc, r.Get)
	return result
}

// ExecuteAtHand reads the previous values from the version cache, and returns false on a miss.
func (x *tailLook) ExecuteAtHand(t *view.Task, n mvcc.Newest) (*view.Result, bool) {
	gc, cached := n.GCThreshold(t.Partition)
	if !cached || x.page.unknown && x.Length() != view.Short {
		return nil, false
	}
	return x.complete(t, gc, func(k kv.Key, at kv.Timestamp) (mvcc.Version, bool, error) {
		v, ok := n.Get(k, at)
		return v, ok, nil
	})
}

// complete builds the response. It ends the page before a revision that no longer fits, or whose
// previous values are compacted or not found. whole is false in the latter case.
func (x *tailLook) complete(
	t *view.Task, gc kv.Timestamp, get func(kv.Key, kv.Timestamp) (mvcc.Version, bool, error),
) (_ *view.Result, whole bool) {
	p, left, whole := x.page, pageBytes(x.q), true
	for i, first := 0, 0; p.unknown && i < len(p.changes); i++ {
		c := &p.changes[i]
		if c.ModRevision != p.changes[first].ModRevision {
			first = i
		}
		if before := kv.Timestamp(c.ModRevision - 1); c.Previous == notRead && before >= gc {
			v, ok, err := get(c.Key, before)
			if err == nil && ok {
				c.Previous, err = decodeVersion(c.Key, &v)
			}
			if err != nil {
				return view.Failed(err), true
			}
		}
		whole = c.Previous != notRead
		left -= changeBytes(x.q, c)
		if left < 0 || !whole {
			p.changes = p.changes[:first]
			p.upTo = c.ModRevision - 1
		}
	}
	var compacted kv.Revision
	if gc != 0 {
		compacted = kv.Revision(gc) + 1
	}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revised: p.answer(compacted)}}, whole
}
