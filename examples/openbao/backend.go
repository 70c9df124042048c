// Package openbao is a storage backend for OpenBao, with transactions and fenced HA locks. It is the
// worked example of docs/build/layers.md.
//
// An installation has its own keyspace, with OpenBao's entries below "data/" and one fence for each
// lock below "fence/".
package openbao

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/openbao/openbao/sdk/v2/physical"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

const (
	dataPrefix  = "data/"
	fencePrefix = "fence/"

	// callTimeout bounds the calls for which OpenBao passes no context. It outlasts several elections.
	callTimeout = 30 * time.Second
	// listTimeout replaces the client's default of 10 s per page. On a node without spare CPU, each page
	// first yields to short requests for a second, and then queues behind the pages of other scans.
	listTimeout = 90 * time.Second
)

type backend struct {
	db      *client.Client
	lockTTL time.Duration
	active  atomic.Pointer[tenure] // fences all writes; nil until this server first becomes active
}

var (
	_ physical.Factory              = New
	_ physical.TransactionalBackend = (*backend)(nil)
	_ physical.FencingHABackend     = (*backend)(nil)
)

// New is a physical.Factory. The setting "target" is a connection string, whose keyspace must exist.
// "lock_ttl" is the time after which a standby replaces a dead server, 15s by default. The result also
// implements io.Closer.
func New(config map[string]string, logger hclog.Logger) (physical.Backend, error) {
	ttl, err := time.ParseDuration(cmp.Or(config["lock_ttl"], "15s"))
	if err != nil || ttl < 2*time.Second {
		return nil, errors.New("lock_ttl must be a duration of at least 2s")
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	db, err := client.Open(ctx, config["target"])
	if err != nil {
		return nil, err
	}
	id, err := db.KeyspaceID(ctx)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	logger.Info("connected to kvd", "cluster_id", db.ClusterID(), "keyspace", db.Keyspace())
	// OpenBao caches entries, so it must not continue in another keyspace of the same name.
	return &backend{db: db.Pinned(id), lockTTL: ttl}, nil
}

// Close closes the connections. Locks that are still held expire after their TTL.
func (b *backend) Close() error { return b.db.Close() }

func dataKey(key string) []byte { return []byte(dataPrefix + key) }

// Get returns nil for a missing key.
func (b *backend) Get(ctx context.Context, key string) (*physical.Entry, error) {
	return entryOf(b.db.Get(ctx, dataKey(key)))
}

func entryOf(p client.Pair, err error) (*physical.Entry, error) {
	switch {
	case errors.Is(err, client.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, translate(err)
	}
	return &physical.Entry{Key: string(p.Key[len(dataPrefix):]), Value: p.Value}, nil
}

// Put stores an entry.
func (b *backend) Put(ctx context.Context, e *physical.Entry) error {
	if err := checkSize(e); err != nil {
		return err
	}
	return b.write(ctx, func(tx *client.Tx) { tx.Put(dataKey(e.Key), e.Value) })
}

// checkSize reports kvd's limits in the words that OpenBao recognizes.
func checkSize(e *physical.Entry) error {
	const keyBytesMax = kv.KeyBytesMax - len(dataPrefix)
	switch {
	case len(e.Key) > keyBytesMax:
		return fmt.Errorf("%s: the limit is %d bytes", physical.ErrKeyTooLarge, keyBytesMax)
	case len(e.Value) > kv.ValueBytesMax:
		return fmt.Errorf("%s: the limit is %d bytes", physical.ErrValueTooLarge, kv.ValueBytesMax)
	}
	return nil
}

// Delete deletes an entry, if it exists.
func (b *backend) Delete(ctx context.Context, key string) error {
	return b.write(ctx, func(tx *client.Tx) { tx.Delete(dataKey(key)) })
}

func (b *backend) write(ctx context.Context, change func(*client.Tx)) error {
	active := b.active.Load() // a retry must not use the lock of a later tenure
	_, err := b.db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		change(tx)
		return active.guard(ctx, tx)
	})
	return translate(err)
}

// List returns the entries and directories directly below prefix.
func (b *backend) List(ctx context.Context, prefix string) ([]string, error) {
	return b.ListPage(ctx, prefix, "", 0)
}

// ListPage is like List, for the names that follow after. Only a positive limit applies.
func (b *backend) ListPage(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	return listPage(ctx, b.db, prefix, after, limit)
}

// lister is a client or a transaction.
type lister interface {
	List(ctx context.Context, prefix, delimiter []byte, opts ...client.ScanOption) iter.Seq2[client.Entry, error]
}

func listPage(ctx context.Context, from lister, prefix, after string, limit int) (names []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	opts := []client.ScanOption{client.KeysOnly(), client.Limit(max(limit, 0))}
	if after != "" {
		opts = append(opts, client.StartAfter(dataKey(prefix+after)))
	}
	directory := dataKey(prefix)
	for e, err := range from.List(ctx, directory, []byte("/"), opts...) {
		if err != nil {
			return nil, translate(err)
		}
		names = append(names, string(e.Key[len(directory):]))
	}
	return names, nil
}

// translate adds OpenBao's name for an error.
func translate(err error) error {
	switch {
	case errors.Is(err, client.ErrAmbiguous): // it may have committed, so it must not invite a retry
		return err
	case errors.Is(err, client.ErrTxDone):
		return physical.ErrTransactionAlreadyCommitted
	case errors.Is(err, client.ErrFenced), errors.Is(err, client.ErrLeaseLost):
		return fmt.Errorf("%s: %w", physical.ErrFencedWriteFailed, err)
	case errors.Is(err, client.ErrConflict), errors.Is(err, client.ErrTooOld):
		return fmt.Errorf("%w: %w", physical.ErrTransactionCommitFailure, err)
	}
	return err
}
