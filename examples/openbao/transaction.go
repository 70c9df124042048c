package openbao

import (
	"context"
	"errors"
	"sync"

	"github.com/openbao/openbao/sdk/v2/physical"

	"github.com/kvd-db/kvd/client"
)

// transaction uses Client.Begin instead of Client.Update, because OpenBao decides whether to retry.
type transaction struct {
	tx       *client.Tx
	readOnly bool
	active   *tenure // when the transaction began

	mu          sync.Mutex // held by every call, because a Tx must not end while it is in use
	wrote, done bool
}

// BeginTx starts a serializable transaction.
func (b *backend) BeginTx(ctx context.Context) (physical.Transaction, error) {
	return b.begin(ctx, false)
}

// BeginReadOnlyTx starts a transaction that refuses writes and never conflicts.
func (b *backend) BeginReadOnlyTx(ctx context.Context) (physical.Transaction, error) {
	return b.begin(ctx, true)
}

func (b *backend) begin(ctx context.Context, readOnly bool) (physical.Transaction, error) {
	active := b.active.Load()
	tx, err := b.db.Begin(ctx)
	if err != nil {
		return nil, err
	}
	// Fix the state now. Otherwise it would include the commits up to the first read.
	if _, err := tx.Timestamp(ctx); err != nil {
		return nil, errors.Join(err, tx.Rollback(ctx))
	}
	return &transaction{tx: tx, readOnly: readOnly, active: active}, nil
}

// Get returns nil for a missing key.
func (t *transaction) Get(ctx context.Context, key string) (*physical.Entry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return entryOf(t.tx.Get(ctx, dataKey(key)))
}

// List returns the entries and directories directly below prefix.
func (t *transaction) List(ctx context.Context, prefix string) ([]string, error) {
	return t.ListPage(ctx, prefix, "", 0)
}

// ListPage is like List, for the names that follow after. Only a positive limit applies.
func (t *transaction) ListPage(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return listPage(ctx, t.tx, prefix, after, limit)
}

// Put buffers an entry until the commit.
func (t *transaction) Put(_ context.Context, e *physical.Entry) error {
	if err := checkSize(e); err != nil {
		return err
	}
	return t.write(func() { t.tx.Put(dataKey(e.Key), e.Value) })
}

// Delete buffers a deletion until the commit.
func (t *transaction) Delete(_ context.Context, key string) error {
	return t.write(func() { t.tx.Delete(dataKey(key)) })
}

func (t *transaction) write(change func()) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.readOnly:
		return physical.ErrTransactionReadOnly
	case t.done:
		return physical.ErrTransactionAlreadyCommitted
	}
	t.wrote = true
	change()
	return nil
}

// Commit fails with physical.ErrTransactionCommitFailure if anything that was read has changed.
func (t *transaction) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done = true
	if t.wrote {
		if err := t.active.guard(ctx, t.tx); err != nil {
			_ = t.tx.Rollback(ctx) // it fails only if the transaction has already ended
			return translate(err)
		}
	}
	_, err := t.tx.Commit(ctx)
	return translate(err)
}

// Rollback discards the writes.
func (t *transaction) Rollback(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done = true
	return translate(t.tx.Rollback(ctx))
}
