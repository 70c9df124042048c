package api

import (
	"context"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// EstimateSize implements apipb.RangesServer.
func (h handlers) EstimateSize(ctx context.Context, m *apipb.EstimateSizeRequest) (*apipb.EstimateSizeResponse, error) {
	r, err := rangeOf(m)
	if err != nil {
		return nil, err
	}
	size, err := h.in(m.GetKeyspace()).EstimateSize(ctx, r)
	return &apipb.EstimateSizeResponse{Keys: size.Keys, Bytes: size.Bytes, Sampled: size.Sampled}, err
}

// DeleteBatch implements apipb.RangesServer.
func (h handlers) DeleteBatch(ctx context.Context, m *apipb.DeleteBatchRequest) (*apipb.DeleteBatchResponse, error) {
	r := &apipb.Range{Start: m.Start, End: m.End, Prefix: m.Prefix, All: &m.All}
	request := &apipb.CommitRequest{
		Keyspace: m.Keyspace, IdempotencyKey: m.IdempotencyKey,
		Writes: []*apipb.Write{{Op: &apipb.Write_DeleteRange{DeleteRange: r}}},
	}
	if m.KeyspaceId != nil {
		request.Keyspaces = []*apipb.Keyspace{{Id: *m.KeyspaceId}}
	}
	t := &transaction{Service: h.Service, request: request, batch: &apipb.DeleteBatchResponse{}}
	done, err := t.commit(ctx)
	if err != nil {
		return nil, err
	}
	if at := client.Timestamp(done.Timestamp); t.replayed {
		if err := t.recallBatch(ctx, at); err != nil { // any other kind would claim that nothing was deleted
			err = kv.Errorf(kv.Ambiguous, "the batch was committed at %d, but its keys could not be counted: %v", done.Timestamp, err)
			return nil, appliedError{err, at}
		}
	}
	if t.batch.Deleted > 0 {
		t.batch.Timestamp = done.Timestamp
	}
	return t.batch, nil
}

// deleteBatch is the step of a transaction that deletes the first keys of its range.
func (t *transaction) deleteBatch(ctx context.Context, tx *client.Tx) error {
	ks, err := t.delegate.TxKeyspace(ctx, tx, t.keyspaceOf(""))
	if err != nil {
		return err
	}
	d, err := t.delegate.DeleteBatch(ctx, tx, rangeToDelete(t.request.Writes[0].GetDeleteRange()))
	t.batch = batchMessage(d, ks)
	return err
}

// recallBatch finds the result of the earlier request that has committed the batch.
func (t *transaction) recallBatch(ctx context.Context, at client.Timestamp) error {
	ks, err := t.keyspace(ctx, t.keyspaceOf(""))
	if err != nil {
		return err
	}
	r := rangeToDelete(t.request.Writes[0].GetDeleteRange())
	d, err := t.delegate.DeletedBatch(ctx, t.in(ks.Name).Pinned(ks.ID), r, at)
	t.batch = batchMessage(d, ks)
	return err
}

func batchMessage(d router.Deletion, ks kv.Keyspace) *apipb.DeleteBatchResponse {
	return &apipb.DeleteBatchResponse{Deleted: d.Keys, NextStart: d.Next, KeyspaceId: uint32(ks.ID)}
}

// rangeToDelete returns the keys of a range that has been checked.
func rangeToDelete(m *apipb.Range) client.Range {
	if m.GetAll() {
		return client.All()
	}
	r, _ := rangeOf(m)
	return r
}
