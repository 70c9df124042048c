package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// watcher holds the key range and position of a client's watch.
type watcher struct {
	in    *revisionedSpace
	keys  kv.Keys
	after kv.Revision
	piece *kv.Keys // the rest of revision after+1, which was omitted
	// replica, unless it is 0, is the node at which the watcher reads, as an etcd port does without a
	// leader. After a request that made no progress there, the next one goes to the leader.
	replica  kv.NodeID
	declined bool
}

// watch follows a key range with long polls. It occasionally pauses, and resumes from its revision
// at any node.
func watch(c *client, then func()) {
	w, x := c.w, c.space()
	if c.watches == nil || c.watches.in != x || w.rng.IntN(60) == 0 {
		c.watches = &watcher{in: x, keys: c.someKeys(x), after: c.beginning(x)}
		if w.rng.IntN(2) == 0 {
			c.watches.replica = c.anyNode()
		}
	}
	if w.rng.IntN(25) == 0 {
		w.after(w.upTo(4*s), then)
		return
	}
	wait := w.upTo(s)
	q := &kv.Changes{
		Keys: c.watches.keys, After: c.watches.after, Previous: w.rng.IntN(2) == 0, Wait: time.Duration(wait),
	}
	if w.rng.IntN(4) == 0 {
		q.Bytes = 1 + w.rng.IntN(200)
	}
	q.Bounded = w.rng.IntN(2) == 0
	if rest := c.watches.piece; rest != nil {
		q.Keys = *rest
		q.Piece = true
		q.Bounded = false
		q.Wait = 0
		wait = 0
	}
	if q.Bounded || q.Piece { // room for one to three changes, give or take their previous values
		q.Bytes = (1+w.rng.IntN(3))*(kv.ChangeOverheadBytes+15) + w.rng.IntN(30)
	}
	k, local := asking{node: c.somewhere(), wait: wait}, c.watches.replica != 0 && !c.watches.declined && wait > 0
	if local {
		k.node = c.watches.replica
	}
	c.revise(x, &kv.RevisionedRequest{Changes: q, Local: local}, k, func(o *revisioned.Op) {
		c.watches.declined = local && (o.Answer == nil || o.Answer.Revision == q.After)
		if o.Answer != nil {
			c.watches.advance(w, q, o.Answer)
		} else if o.Refused == kv.TooOld {
			c.watches = nil
		}
		then()
	})
}

// advance moves a watcher past a response.
func (x *watcher) advance(w *World, q *kv.Changes, a *kv.RevisedAnswer) {
	switch {
	case a.Omitted != nil:
		x.after = a.Revision - 1
		x.piece = &kv.Keys{Key: a.Omitted.Start, End: a.Omitted.End}
		w.hist.counts["revisions omitted"]++
	case a.Result.Resume != nil:
		x.piece = &kv.Keys{Key: a.Result.Resume, End: q.End}
		w.hist.counts["revisions cut into pieces"]++
	case !q.Piece || a.Revision > q.After:
		x.after = a.Revision
		x.piece = nil
	}
}

// beginning picks a watcher's start: the current revision, an earlier revision, or the oldest
// uncompacted change.
func (c *client) beginning(x *revisionedSpace) kv.Revision {
	switch c.w.rng.IntN(3) {
	case 0:
		return x.heard
	case 1:
		return c.someRevision(x)
	}
	return max(x.compacted, 1) - 1
}
