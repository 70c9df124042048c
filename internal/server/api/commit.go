package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// transaction is a CommitRequest that is being executed.
type transaction struct {
	*Service
	request *apipb.CommitRequest
	leases  map[int64]*client.Lease // one handle for each lease, so that it is marked only once
	renews  bool                    // the only write has just a key and its new TTL, which Commit does not accept
	retry   retryToken              // zero if the request has none
	last    *client.Tx              // the latest attempt
	// batch is set if the only write is a range of which just the first keys are to be deleted.
	batch    *apipb.DeleteBatchResponse
	replayed bool // an earlier request with the idempotency key has committed
	// items and spanBytes measure the commit. A range of a hash keyspace has a span in each bucket,
	// so a small request can stand for a very large commit.
	items, spanBytes int
}

// Commit implements apipb.KeysServer.
func (h handlers) Commit(ctx context.Context, m *apipb.CommitRequest) (*apipb.CommitResponse, error) {
	t := &transaction{Service: h.Service, request: m, leases: map[int64]*client.Lease{}}
	return t.commit(ctx)
}

func (t *transaction) commit(ctx context.Context) (*apipb.CommitResponse, error) {
	if err := t.check(ctx); err != nil {
		return t.response(t.refuse(ctx, err))
	}
	if t.spanBytes > memory.SmallBytesMax {
		spans := t.port.Budget.Open(memory.Bulk)
		defer spans.Release()
		if err := spans.Grow(int64(t.spanBytes)); err != nil {
			return t.response(t.refuse(ctx, err))
		}
	}
	run := t.runPlain
	if t.request.IdempotencyKey != nil {
		run = t.runOnce
	}
	at, err := run(ctx)
	if kv.KindOf(err) == kv.Conflict && t.request.ReadTimestamp != 0 && t.last != nil {
		err = t.prepareRetry(ctx, err)
	}
	return t.response(at, err)
}

func (t *transaction) response(at client.Timestamp, err error) (*apipb.CommitResponse, error) {
	return &apipb.CommitResponse{Timestamp: uint64(at), Appended: t.appended(at)}, err
}

func (t *transaction) keyspaceOf(name string) string {
	return cmp.Or(name, t.request.GetKeyspace(), client.KeyspaceDefault)
}

// check rejects a request that is malformed or too large, or that names a missing keyspace.
func (t *transaction) check(ctx context.Context) error {
	m := t.request
	switch {
	case len(m.Writes)+len(m.Fences) == 0:
		return invalid("a commit must have a write or a fence: a transaction that only reads needs no commit")
	case m.ReadTimestamp == 0 && len(m.Reads)+len(m.Ranges) > 0:
		return invalid("a commit with reads or ranges must have the read_timestamp at which they were read")
	}
	if err := cmp.Or(t.retry.parse(m.RetryToken), checkPriority(m.Priority)); err != nil {
		return err
	}
	for _, k := range m.Reads {
		if err := t.count(ctx, k.GetKeyspace(), k.Key, nil); err != nil {
			return err
		}
	}
	for _, f := range m.Fences {
		switch named := f.GetLock()+f.GetLeaderOf() != ""; {
		case f.Token == 0:
			return invalid("the fence %s has no token: pass the token of an acquired lock or leadership", keytext.Brief(f.Key))
		case !named && (f.Owner != nil || f.Lease != nil):
			return invalid("the fence %s names no owner: give the name in lock or leader_of", keytext.Brief(f.Key))
		}
		if err := t.count(ctx, f.GetKeyspace(), f.Key, nil); err != nil {
			return err
		}
	}
	for _, r := range m.Ranges {
		if err := t.count(ctx, r.GetKeyspace(), nil, r); err != nil {
			return err
		}
	}
	for i, w := range m.Writes {
		if why := malformed(w); why != "" && !t.renews {
			return invalid("write %d: %s", i+1, why)
		}
		// A node of release 0.6.0 would refuse a copy of the request for good, while this one may commit.
		if _, adds := w.Op.(*apipb.Write_Add); !adds && w.Expect.GetBetween() != nil {
			if err := t.router.RequireUpgrade(ctx, "between without add"); err != nil {
				return err
			}
		}
		if n := len(w.GetValue()); n > kv.ValueBytesMax {
			return kv.LimitError("value bytes", kv.ValueBytesMax, int64(n), "store the value in parts")
		}
		if err := t.delegate.CheckOptions(lifetimeOf(w, nil)...); err != nil {
			return err
		}
		if err := t.count(ctx, keyspaceOfWrite(w), keyOrPrefix(w), w.GetDeleteRange()); err != nil {
			return err
		}
	}
	return t.checkListed(ctx)
}

func keyspaceOfWrite(w *apipb.Write) string {
	return cmp.Or(w.GetDeleteRange().GetKeyspace(), w.GetKeyspace())
}

// count validates a key, or a range if r is set, and adds it to the size of the commit.
func (t *transaction) count(ctx context.Context, keyspace string, key []byte, r *apipb.Range) error {
	if r == nil {
		if err := t.delegate.CheckKey(key); err != nil {
			return err
		}
	}
	ks, err := t.keyspace(ctx, t.keyspaceOf(keyspace))
	if err != nil {
		return err
	}
	t.items++
	if r != nil {
		keys, err := rangeOf(r)
		if err != nil {
			return err
		}
		if ks.Scheme == kv.SchemeHash {
			t.items += ks.Partitions - 1
			t.spanBytes += ks.Partitions * int(memory.RowCost(len(keys.Start)+len(keys.End)))
		}
	}
	if t.items > kv.CommitKeysMax {
		return kv.LimitError("keys and ranges of one commit", kv.CommitKeysMax,
			int64(t.items), "read and write less in one transaction")
	}
	return nil
}

// malformed returns what is wrong with a write, or "" if nothing is.
func malformed(w *apipb.Write) string {
	expires := w.Ttl != nil || w.Lease != nil || w.KeepTtl || w.NoTtl
	switch op := w.Op.(type) {
	case *apipb.Write_Value, *apipb.Write_Add:
		if w.NoTtl && (w.Ttl != nil || w.Lease != nil || w.KeepTtl) {
			return "no_ttl cannot be combined with ttl, lease or keep_ttl"
		}
		expires = false
	case *apipb.Write_Delete:
		if !op.Delete {
			return "delete must be true if it is set"
		}
	case *apipb.Write_DeleteRange:
		if len(w.Key) > 0 || w.Expect != nil {
			return "delete_range takes no key and no expect"
		}
		if why := malformedDeletion(op.DeleteRange); why != "" {
			return why
		}
	case *apipb.Write_Append:
		return malformedAppend(w)
	case nil:
		if w.Expect == nil {
			return "give value, delete, add, append, delete_range or expect"
		}
	}
	switch {
	case expires:
		return "ttl, lease, keep_ttl and no_ttl apply only to value and add, and the first two to append"
	case w.Expect != nil && w.Expect.Is == nil:
		return "expect must have exists, version, value or between"
	case w.Expect.GetBetween() != nil:
		return malformedBounds(w)
	}
	return ""
}

// malformedDeletion refuses a range that an unset variable may have widened.
func malformedDeletion(r *apipb.Range) string {
	bounds := [][]byte{r.Start, r.End, r.Prefix}
	switch {
	case slices.ContainsFunc(bounds, func(b []byte) bool { return b != nil && len(b) == 0 }):
		return "the start, end or prefix of the range to delete is empty: give it a value, or leave it out"
	case r.GetAll() == slices.ContainsFunc(bounds, func(b []byte) bool { return b != nil }):
		return "give start, end or prefix to delete a range, or only all to delete every key"
	}
	return ""
}

func malformedBounds(w *apipb.Write) string {
	b := w.Expect.GetBetween()
	switch lowest, highest := limitsOf(b); {
	case b.AtLeast == nil && b.AtMost == nil:
		return "give at_least, at_most or both"
	case lowest > highest:
		return "at_least must not exceed at_most"
	}
	return ""
}

func limitsOf(b *apipb.Bounds) (lowest, highest int64) {
	return *cmp.Or(b.AtLeast, new(int64(math.MinInt64))), *cmp.Or(b.AtMost, new(int64(math.MaxInt64)))
}

// runPlain commits a transaction that has no idempotency key.
func (t *transaction) runPlain(ctx context.Context) (client.Timestamp, error) {
	if t.isLonePut() {
		at, err := t.put(ctx, t.request.Writes[0])
		if kind := kv.KindOf(err); kind != kv.Conflict && kind != kv.Aborted && kind != kv.TooOld {
			return at, err
		}
		// The put has not committed, and Update retries after these errors.
	}
	return t.run(ctx, func(*client.Tx) {})
}

// isLonePut reports whether the request is one put that depends on nothing, and needs no client.Tx.
func (t *transaction) isLonePut() bool {
	m := t.request
	if len(m.Writes) != 1 || len(m.Fences)+len(m.Keyspaces) > 0 || m.ReadTimestamp != 0 || m.Priority != 0 ||
		m.RetryToken != "" {
		return false
	}
	w := m.Writes[0]
	_, puts := w.Op.(*apipb.Write_Value)
	return puts && w.Expect == nil && w.Lease == nil
}

// put commits one put. Like Update, it asks for the outcome of an ambiguous commit while time is left.
func (t *transaction) put(ctx context.Context, w *apipb.Write) (client.Timestamp, error) {
	done, err := t.in(t.keyspaceOf(w.GetKeyspace())).Put(ctx, w.Key, w.GetValue(), lifetimeOf(w, nil)...)
	lost, ambiguous := errors.AsType[*client.AmbiguousError](err)
	if !ambiguous || ctx.Err() != nil {
		return done.Timestamp, err
	}
	switch at, unknown := t.delegate.CommitOf(ctx, lost.Token); {
	case unknown != nil:
		return 0, err
	case at == 0:
		return 0, kv.Errorf(kv.Aborted, "the response to commit %s was lost, and the commit was aborted", lost.ID)
	default:
		return at, nil
	}
}

// run commits the transaction, together with what extra writes.
func (t *transaction) run(ctx context.Context, extra func(*client.Tx)) (client.Timestamp, error) {
	options := []client.TxOption{client.WithPriority(client.Priority(t.request.Priority))}
	if t.request.ReadTimestamp != 0 { // after a conflict, only the caller can read again
		options = append(options, client.WithMaxAttempts(1))
	}
	attempt := func(ctx context.Context, tx *client.Tx) error {
		t.last = tx
		for _, step := range []func(context.Context, *client.Tx) error{
			t.pinKeyspaces, t.noteReads, t.checkExpectations, t.passFences, t.write, t.checkOwners,
		} {
			if err := step(ctx, tx); err != nil {
				return t.recheck(ctx, tx, err)
			}
		}
		extra(tx)
		return nil
	}
	c := t.in(t.request.GetKeyspace())
	done, err := c.Update(ctx, attempt, options...)
	// The node may have remembered the predecessor of a keyspace that the caller only writes. Nothing
	// was written, and the keyspaces that the caller has read stay pinned.
	if t.request.ReadTimestamp != 0 && kv.KindOf(err) == kv.NotFound && t.router.Refresh(ctx, "") == nil {
		done, err = c.Update(ctx, attempt, options...)
	}
	// A transaction that yields to an older one reports its anchor, which may be the record of its
	// idempotency key or an entry of the expiry index.
	if e := kv.AsError(err); e != nil && e.Kind == kv.Conflict && !t.covers(e.Key) {
		err = kv.Errorf(kv.Conflict, "another transaction needed the same keys").
			WithRemedy("; nothing was written, try again")
	}
	return done.Timestamp, err
}

// covers reports whether the request reads or writes a user key, in any keyspace.
func (t *transaction) covers(key []byte) bool {
	m := t.request
	inRange := func(m *apipb.Range) bool {
		r, _ := rangeOf(m) // already checked
		return m != nil && kv.Span{Start: r.Start, End: r.End}.Contains(key)
	}
	return hasKey(m.Reads, key) || hasKey(m.Writes, key) || hasKey(m.Fences, key) ||
		slices.ContainsFunc(m.Ranges, inRange) ||
		slices.ContainsFunc(m.Writes, func(w *apipb.Write) bool { return inRange(w.GetDeleteRange()) })
}

func hasKey[K keyed](all []K, key []byte) bool {
	return slices.ContainsFunc(all, func(k K) bool { return bytes.Equal(k.GetKey(), key) })
}

func (t *transaction) noteReads(_ context.Context, tx *client.Tx) error {
	t.delegate.Resume(tx, client.Timestamp(t.request.ReadTimestamp), t.retry.age, t.retry.lost)
	for _, k := range t.request.Reads {
		if err := t.delegate.NoteKey(tx.In(t.keyspaceOf(k.GetKeyspace())), k.Key); err != nil {
			return err
		}
	}
	for _, m := range t.request.Ranges {
		r, _ := rangeOf(m) // already checked
		t.delegate.NoteRange(tx.In(t.keyspaceOf(m.GetKeyspace())), r)
	}
	return nil
}

func (t *transaction) passFences(ctx context.Context, tx *client.Tx) error {
	for _, f := range t.request.Fences {
		if err := tx.In(t.keyspaceOf(f.GetKeyspace())).Fence(ctx, f.Key, f.Token); err != nil {
			return err
		}
	}
	return nil
}

func (t *transaction) write(ctx context.Context, whole *client.Tx) error {
	if t.batch != nil {
		return t.deleteBatch(ctx, whole)
	}
	for _, w := range t.request.Writes {
		tx := whole.In(t.keyspaceOf(keyspaceOfWrite(w)))
		if t.renews {
			t.delegate.RenewIn(tx, w.Key, w.Ttl.AsDuration())
		}
		options := lifetimeOf(w, t.lease(w.GetLease()))
		if isBounded(w) {
			options = append(options, client.If(conditionOf(w.Expect)))
		}
		switch op := w.Op.(type) {
		case *apipb.Write_Value:
			tx.Put(w.Key, op.Value, options...)
		case *apipb.Write_Add:
			tx.Add(w.Key, op.Add, options...)
		case *apipb.Write_Append:
			tx.Append(op.Append.GetPrefix(), op.Append.GetValue(), options...)
		case *apipb.Write_Delete:
			tx.Delete(w.Key, options...)
		case *apipb.Write_DeleteRange:
			tx.DeleteRange(rangeToDelete(op.DeleteRange))
		}
	}
	return nil
}

// lease returns the handle of a lease, or nil for 0.
func (t *transaction) lease(id int64) *client.Lease {
	if id != 0 && t.leases[id] == nil {
		t.leases[id] = t.delegate.Lease(client.LeaseID(id))
	}
	return t.leases[id]
}

// lifetimeOf returns the options that say when the key of w expires. lease may be nil.
func lifetimeOf(w *apipb.Write, lease *client.Lease) (options []client.WriteOption) {
	if w.Ttl != nil {
		options = append(options, client.WithTTL(w.Ttl.AsDuration()))
	}
	if w.KeepTtl {
		options = append(options, client.KeepTTL())
	}
	if w.NoTtl {
		options = append(options, client.NoTTL())
	}
	if lease != nil {
		options = append(options, client.WithLease(lease))
	}
	return options
}

// checkOwners verifies that the tokens of the fences that name an owner are still current.
func (t *transaction) checkOwners(ctx context.Context, _ *client.Tx) error {
	for _, f := range t.request.Fences {
		if f.Owner == nil {
			continue
		}
		name := f.GetLock() + f.GetLeaderOf()
		token, lease, err := t.delegate.Holder(ctx, t.client.Group(name), f.GetLeaderOf() != "")
		if err != nil {
			return err
		}
		if token != f.Token || f.Lease != nil && f.GetLease() != int64(lease) {
			return kv.Errorf(kv.NoLease, "token %d no longer owns %q", f.Token, name).
				WithRemedy(", so nothing was written: acquire it again")
		}
	}
	return nil
}
