package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// Revisioned sends a request to the leader of a revisioned keyspace's partition. With q.Local, it
// sends it to the node in this process if that node has a replica.
//
// A write (a Transaction, a Compact, or a lease Grant or Revoke) is never executed twice. With
// Config.WriteIDs, each write has an ID by which its outcome is queried if the response is lost. Without
// one, a lost response yields Ambiguous at once. All other requests are retried until there is a response.
//
// If ctx has no deadline, the call times out after kv.RequestTimeoutDefault plus the Wait of
// Changes, or after kv.ReceiptWindow for a write with an ID. The caller must not modify q
// afterwards.
func (r *Router) Revisioned(ctx context.Context, k kv.Keyspace, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if k.Scheme != kv.SchemeRevisioned {
		return nil, kv.Errorf(kv.Invalid, "keyspace %q has the scheme %s: this request requires a revisioned keyspace",
			k.Name, k.Scheme)
	}
	c := r.NewCall()
	defer c.Release()
	receipts := false
	if q.TakesID() {
		receipts = r.startWriter()
	}
	switch {
	case receipts:
		c.end.timeout = kv.ReceiptWindow
	case q.Changes != nil && q.Changes.Wait > 0:
		c.end.timeout = min(q.Changes.Wait, kv.ChangesWaitMax) + kv.RequestTimeoutDefault
	}
	c.Op = routing.Op{Key: kv.MakeKey(k.ID, nil), Request: kv.Request{Revisioned: q}, Kept: r.config.Local != nil}
	if r.config.Local != nil {
		c.Op.Own = r.config.Local.Info().ID
	}
	if q.Local {
		c.Op.Here = c.Op.Own
	}
	a, err := c.Do(ctx)
	if a == &c.reply.Response { // copy the response, because the call is reused
		own := *a
		a = &own
	}
	p := q.Import
	if p != nil && err != nil && err.Kind == kv.Limit && err.What == kv.MemoryLimit && len(p.Changes) > 1 {
		return r.importHalves(ctx, k, p)
	}
	return a, err
}

// importHalves sends a page of an import that exceeds the leader's memory budget as two pages.
func (r *Router) importHalves(ctx context.Context, k kv.Keyspace, p *kv.Import) (*kv.Response, *kv.Error) {
	half := halfOf(p.Changes)
	first := kv.Import{ID: p.ID, First: p.First, Changes: p.Changes[:half]}
	if _, err := r.Revisioned(ctx, k, &kv.RevisionedRequest{Import: &first}); err != nil {
		return nil, err
	}
	rest := *p
	rest.First = false
	rest.Changes = p.Changes[half:]
	return r.Revisioned(ctx, k, &kv.RevisionedRequest{Import: &rest})
}

// halfOf returns the index at which to divide two or more changes. A revision loses the order of its
// changes if it is divided, so that happens only if there is no other.
func halfOf(changes []kv.Change) int {
	half := len(changes) / 2
	for distance := range half + 1 {
		for _, i := range []int{half - distance, half + 1 + distance} {
			if i > 0 && i < len(changes) && changes[i].ModRevision != changes[i-1].ModRevision {
				return i
			}
		}
	}
	return half
}

// startWriter reports whether writes get IDs. It creates the session's Writer once the node runs.
func (r *Router) startWriter() bool {
	if r.writer.Load() {
		return true
	}
	if !r.config.WriteIDs {
		return false
	}
	node := r.config.Local.Info().ID
	if node == 0 { // the node is not running
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	started := r.writer.Swap(true)
	if !started {
		r.session.Writer = routing.NewWriter(node, uint64(max(time.Now().UnixNano(), 0)), routing.WriteSlotsDefault)
	}
	return true
}

// isBulk reports whether the response to q may be large.
func isBulk(q *kv.Request) bool {
	r := q.Revisioned
	return q.Scan != nil && !q.Scan.Span.IsEmpty() ||
		r != nil && (r.Changes != nil || r.Range != nil && longRange(r.Range))
}

func longRange(q *kv.Range) bool {
	return len(q.End) > 0 && !q.CountOnly && (q.Bytes == 0 || q.Bytes > memory.LongBodyBytes)
}

func revisionedMethod(q *kv.RevisionedRequest) string {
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
	case q.Receipt != nil:
		return "receipt"
	case q.Digest != nil:
		return "digest"
	case q.Jump != nil:
		return "jump"
	case q.Import != nil:
		return "import"
	}
	return "state"
}
