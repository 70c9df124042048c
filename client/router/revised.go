package router

import (
	"context"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// Revised asks the partition of a revisioned keyspace: its leader, or with q.Local this process's own node if it has a replica.
//
// What writes (a Transaction, a Compact, the Grant or Revoke of a lease) has no id, and is never done twice: if it may have been
// done and nobody can say, the error is Ambiguous, at once. All else is sent again until there is an answer.
//
// Without a deadline the call ends after kv.RequestTimeoutDefault, and the Wait of Changes. q must not be changed any more.
func (r *Router) Revised(ctx context.Context, k kv.Keyspace, q *kv.Revised) (*kv.Response, *kv.Error) {
	if k.Scheme != kv.SchemeRevisioned {
		return nil, kv.Errorf(kv.Invalid, "keyspace %q has the scheme %s: revisions are for revisioned keyspaces", k.Name, k.Scheme)
	}
	if _, ok := ctx.Deadline(); !ok && q.Changes != nil && q.Changes.Wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(q.Changes.Wait, kv.ChangesWaitMax)+kv.RequestTimeoutDefault)
		defer cancel()
	}
	c := r.NewCall()
	defer c.Release()
	c.Op = session.Op{Key: k.Span().Start, Request: kv.Request{Revised: q}, Kept: r.config.Local != nil}
	if r.config.Local != nil {
		c.Op.Own = r.config.Local.Info().ID
	}
	if q.Local {
		c.Op.Here = c.Op.Own
	}
	a, err := c.Do(ctx)
	if a == &c.reply.Response { // a call is used again
		own := *a
		a = &own
	}
	return a, err
}

// isBulk reports whether the answer of a request may be long.
func isBulk(q *kv.Request) bool {
	r := q.Revised
	return q.Scan != nil && !q.Scan.Span.IsEmpty() || r != nil && (r.Changes != nil || r.Range != nil && len(r.Range.End) > 0 && !r.Range.CountOnly)
}

func revisedMethod(q *kv.Revised) string {
	switch {
	case q.Range != nil:
		return "range"
	case q.Transaction != nil:
		return "transaction"
	case q.Compact != nil:
		return "compact"
	case q.Changes != nil:
		return "changes"
	case q.Lease != nil:
		return "lease"
	case q.Digest != nil:
		return "digest"
	}
	return "state"
}
