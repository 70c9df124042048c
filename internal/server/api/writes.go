package api

import (
	"context"
	"errors"
	"strconv"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// Each single write is a transaction with one step.

func (h handlers) commitOne(
	ctx context.Context, keyspace, idempotencyKey *string, w *apipb.Write,
) (*apipb.CommitResponse, error) {
	return h.Commit(ctx,
		&apipb.CommitRequest{Keyspace: keyspace, Writes: []*apipb.Write{w}, IdempotencyKey: idempotencyKey})
}

// Put implements apipb.KeysServer.
func (h handlers) Put(ctx context.Context, m *apipb.PutRequest) (*apipb.CommitResponse, error) {
	return h.commitOne(ctx, m.Keyspace, m.IdempotencyKey, &apipb.Write{
		Key: m.Key, Op: &apipb.Write_Value{Value: m.Value}, Expect: m.Expect,
		Ttl: m.Ttl, Lease: m.Lease, KeepTtl: m.KeepTtl,
	})
}

// Delete implements apipb.KeysServer.
func (h handlers) Delete(ctx context.Context, m *apipb.DeleteRequest) (*apipb.CommitResponse, error) {
	return h.commitOne(ctx, m.Keyspace, m.IdempotencyKey,
		&apipb.Write{Key: m.Key, Op: &apipb.Write_Delete{Delete: true}, Expect: m.Expect})
}

// DeleteRange implements apipb.KeysServer.
func (h handlers) DeleteRange(ctx context.Context, m *apipb.DeleteRangeRequest) (*apipb.CommitResponse, error) {
	r := &apipb.Range{Start: m.Start, End: m.End, Prefix: m.Prefix, All: &m.All}
	return h.commitOne(ctx, m.Keyspace, m.IdempotencyKey, &apipb.Write{Op: &apipb.Write_DeleteRange{DeleteRange: r}})
}

// Add implements apipb.KeysServer.
func (h handlers) Add(ctx context.Context, m *apipb.AddRequest) (*apipb.AddResponse, error) {
	return h.add(ctx, m, nil)
}

// AddIf implements apipb.CountersServer. It is a method of its own, because an older node would ignore
// bounds in a gRPC request for Add.
func (h handlers) AddIf(ctx context.Context, m *apipb.AddIfRequest) (*apipb.AddResponse, error) {
	plain := &apipb.AddRequest{
		Keyspace: m.Keyspace, Key: m.Key, Delta: m.Delta, Ttl: m.Ttl,
		KeepTtl: m.KeepTtl, NoTtl: m.NoTtl, IdempotencyKey: m.IdempotencyKey,
	}
	return h.add(ctx, plain,
		&apipb.Expect{Is: &apipb.Expect_Between{Between: &apipb.Bounds{AtLeast: m.AtLeast, AtMost: m.AtMost}}})
}

func (h handlers) add(ctx context.Context, m *apipb.AddRequest, want *apipb.Expect) (*apipb.AddResponse, error) {
	delta := int64(1)
	if m.Delta != nil {
		delta = *m.Delta
	}
	c, w := h.in(m.GetKeyspace()), &apipb.Write{
		Key: m.Key, Op: &apipb.Write_Add{Add: delta}, Expect: want, Ttl: m.Ttl, KeepTtl: m.KeepTtl, NoTtl: m.NoTtl,
	}
	if m.IdempotencyKey == nil && want == nil && malformed(w) == "" {
		sum, done, err := c.Add(ctx, m.Key, delta, lifetimeOf(w, nil)...)
		return &apipb.AddResponse{Sum: sum, Timestamp: uint64(done.Timestamp)}, err
	}
	done, err := h.commitOne(ctx, m.Keyspace, m.IdempotencyKey, w)
	if err != nil {
		return nil, err
	}
	a := &apipb.AddResponse{Timestamp: done.Timestamp}
	// A commit returns no sum. Reading it at the commit's timestamp gives a repeated request the
	// same sum, whatever was added since.
	p, err := c.Get(ctx, m.Key, client.WithBound(boundAt(done.Timestamp)))
	if err == nil {
		a.Sum, err = strconv.ParseInt(string(p.Value), 10, 64)
	}
	if err != nil { // any other kind would claim that nothing was written
		err = kv.Errorf(kv.Ambiguous, "the addition was committed at %d, but its sum could not be read: %v", done.Timestamp, err)
		return nil, appliedError{err, client.Timestamp(done.Timestamp)}
	}
	return a, nil
}

// RenewTTL implements apipb.KeysServer.
func (h handlers) RenewTTL(ctx context.Context, m *apipb.RenewTTLRequest) (*apipb.CommitResponse, error) {
	if m.Ttl == nil {
		return nil, invalid("give the new ttl of the key")
	}
	request := &apipb.CommitRequest{
		Keyspace: m.Keyspace, Writes: []*apipb.Write{{Key: m.Key, Ttl: m.Ttl}}, IdempotencyKey: m.IdempotencyKey,
	}
	a, err := (&transaction{Service: h.Service, request: request, renews: true}).commit(ctx)
	if errors.Is(err, client.ErrCAS) {
		err = client.ErrNotFound
	}
	return a, err
}
