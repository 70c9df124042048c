package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/router/routing"
)

// postgresTarget implements load.Target for PostgreSQL. Its connections default to serializable
// isolation. A record's version is the ID of the transaction that wrote the row.
type postgresTarget struct{ pool *pgxpool.Pool }

// The SQL statements, each prepared once per connection.
const (
	postgresTable  = "create table if not exists accounts (key bytea primary key, value bytea not null)"
	postgresRead   = "select key, value, xmin from accounts where key = any($1)"
	postgresScan   = "select key, value, xmin from accounts where key >= $1 and ($2::bytea is null or key < $2) order by key limit $3"
	postgresUpsert = "insert into accounts (key, value) values ($1, $2) on conflict (key) do update set value = excluded.value"
	postgresInsert = "insert into accounts (key, value) values ($1, $2) on conflict (key) do nothing"
	postgresUpdate = "update accounts set value = $2 where key = $1"
	postgresSwap   = postgresUpdate + " and xmin = $3"
	postgresTime   = "select pg_snapshot_xmax(pg_current_snapshot())"
	postgresBegin  = "begin"
	postgresLook   = "begin read only"
	postgresCommit = "commit"
	postgresUndo   = "rollback"
)

// The SQLSTATE codes of retryable conflicts between transactions.
const (
	stateSerialization = "40001"
	stateDeadlock      = "40P01"
)

// Describe implements load.Describer.
func (t *postgresTarget) Describe() load.Description {
	c := t.pool.Config().ConnConfig
	return load.Description{Name: "postgres", Facts: map[string]string{"address": fmt.Sprintf("%s:%d", c.Host, c.Port), "isolation": "serializable"}}
}

// ErrorKind implements load.Classifier.
func (t *postgresTarget) ErrorKind(err error) string {
	var e *pgconn.PgError
	if errors.Is(err, load.ErrConflict) || !errors.As(err, &e) {
		return ""
	}
	return "sqlstate " + e.Code
}

// Get implements load.Target.
func (t *postgresTarget) Get(ctx context.Context, key []byte) (load.Record, error) {
	rows, _ := t.pool.Query(ctx, postgresRead, [][]byte{key}) // rows.Err returns the error
	found, err := recordsIn(rows)
	if err == nil && len(found) == 0 {
		err = load.ErrNotFound
	}
	if err != nil {
		return load.Record{}, err
	}
	return found[0], nil
}

// Put implements load.Target.
func (t *postgresTarget) Put(ctx context.Context, key, value []byte) error {
	_, err := t.retry(ctx, func(c *pgx.Conn) error {
		_, err := c.Exec(ctx, postgresUpsert, key, value)
		return err
	})
	return err
}

// Scan implements load.Target.
func (t *postgresTarget) Scan(ctx context.Context, start, end []byte, limit int) ([]load.Record, error) {
	if start == nil {
		start = []byte{}
	}
	rows, _ := t.pool.Query(ctx, postgresScan, start, end, limit) // rows.Err returns the error
	return recordsIn(rows)
}

// CompareAndSet implements load.Target.
func (t *postgresTarget) CompareAndSet(ctx context.Context, key []byte, version uint64, value []byte) error {
	_, err := t.retry(ctx, func(c *pgx.Conn) error {
		var done pgconn.CommandTag
		var err error
		if version == 0 {
			done, err = c.Exec(ctx, postgresInsert, key, value)
		} else {
			done, err = c.Exec(ctx, postgresSwap, key, value, uint32(version))
		}
		if err == nil && done.RowsAffected() == 0 {
			err = load.ErrConflict
		}
		return err
	})
	return err
}

// Update implements load.Transactor. One message begins the transaction and reads, and a second
// message writes and commits. That is the minimum, and matches kvd's client.
func (t *postgresTarget) Update(ctx context.Context, fn func(ctx context.Context, tx load.Tx) error) (load.Attempts, error) {
	return t.retry(ctx, func(c *pgx.Conn) error {
		tx := &postgresTx{conn: c, seen: map[string]load.Record{}}
		if err := fn(ctx, tx); err != nil {
			return err
		}
		return tx.commit(ctx)
	})
}

// postgresTransfer locks both rows in key order and updates them, in one statement. The lock makes it
// correct at read committed, where a transfer waits for another instead of failing.
const postgresTransfer = `with locked as (
	select key, convert_from(value, 'UTF8')::bigint as balance from accounts where key in ($1, $2) order by key for update)
update accounts a set value = convert_to((l.balance + case when l.key = $1 then -$3::bigint else $3::bigint end)::text, 'UTF8')
from locked l where a.key = l.key and (select min(balance) filter (where key = $1) from locked) >= $3::bigint`

// Transfer implements load.Transferer, with a single message.
func (t *postgresTarget) Transfer(ctx context.Context, from, to []byte, amount int64) (load.Attempts, error) {
	return t.retry(ctx, func(c *pgx.Conn) error {
		var b pgx.Batch
		b.Queue("begin isolation level read committed")
		b.Queue(postgresTransfer, from, to, amount)
		b.Queue(postgresCommit)
		return sendPrepared(ctx, c, &b)
	})
}

// View implements load.Transactor. It always reads the latest state, because PostgreSQL keeps no
// older states.
func (t *postgresTarget) View(ctx context.Context, keys [][]byte, _ time.Duration) (at uint64, found []load.Record, err error) {
	_, err = t.retry(ctx, func(c *pgx.Conn) (err error) {
		var b pgx.Batch
		b.Queue(postgresLook)
		b.Queue(postgresTime).QueryRow(func(row pgx.Row) error { return row.Scan(&at) })
		b.Queue(postgresRead, keys).Query(func(rows pgx.Rows) error {
			all, err := recordsIn(rows)
			found = inOrder(keys, all)
			return err
		})
		b.Queue(postgresCommit)
		return sendPrepared(ctx, c, &b)
	})
	return at, found, err
}

// retry calls do on a pooled connection, and retries conflicts with the backoff of kvd's client.
func (t *postgresTarget) retry(ctx context.Context, do func(c *pgx.Conn) error) (took load.Attempts, err error) {
	for {
		took.Made++
		err := t.attempt(ctx, do)
		if !overtaken(err) {
			return took, err
		}
		took.Aborted++
		pause(ctx, jitter(took.Made-1))
		if ctx.Err() != nil {
			return took, fmt.Errorf("%w: %w", load.ErrConflict, err)
		}
	}
}

// jitter returns the backoff of kvd's client before retry n, counted from 0.
func jitter(n int) time.Duration {
	bound := min(routing.BackoffMax, routing.BackoffMin<<min(n, 10))
	return rand.N(bound + 1)
}

func overtaken(err error) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && (e.Code == stateSerialization || e.Code == stateDeadlock)
}

// attempt calls do on a pooled connection, and rolls back any transaction that a failure left open.
func (t *postgresTarget) attempt(ctx context.Context, do func(c *pgx.Conn) error) error {
	c, err := t.pool.Acquire(ctx)
	if err != nil {
		return err
	}
	defer c.Release() // closes a connection on which the rollback fails
	err = do(c.Conn())
	const idle = 'I'
	if err != nil && c.Conn().PgConn().TxStatus() != idle {
		_, _ = c.Exec(ctx, postgresUndo)
	}
	return err
}

// recordsIn reads all rows and closes them.
func recordsIn(rows pgx.Rows) ([]load.Record, error) {
	defer rows.Close()
	var found []load.Record
	for rows.Next() {
		var r load.Record
		var writer uint32
		if err := rows.Scan(&r.Key, &r.Value, &writer); err != nil {
			return nil, err
		}
		r.Version = uint64(writer)
		found = append(found, r)
	}
	return found, rows.Err()
}

// inOrder returns one record per key, in the order of keys. A missing key has version 0.
func inOrder(keys [][]byte, found []load.Record) []load.Record {
	at := make(map[string]load.Record, len(found))
	for _, r := range found {
		at[string(r.Key)] = r
	}
	all := make([]load.Record, len(keys))
	for i, k := range keys {
		all[i] = at[string(k)]
		all[i].Key = k
	}
	return all
}

// postgresTx is one attempt of a transaction.
type postgresTx struct {
	conn  *pgx.Conn
	begun bool
	seen  map[string]load.Record // records that were read or written
	puts  []postgresPut
}

// postgresPut is one row to be written.
type postgresPut struct {
	key, value []byte
	update     bool // the row exists
}

// GetMany implements load.Tx.
func (t *postgresTx) GetMany(ctx context.Context, keys ...[]byte) ([]load.Record, error) {
	var missing [][]byte
	for _, k := range keys {
		if _, ok := t.seen[string(k)]; !ok {
			missing = append(missing, k)
		}
	}
	if len(missing) > 0 {
		if err := t.fetch(ctx, missing); err != nil {
			return nil, err
		}
	}
	found := make([]load.Record, len(keys))
	for i, k := range keys {
		found[i] = t.seen[string(k)]
	}
	return found, nil
}

func (t *postgresTx) fetch(ctx context.Context, keys [][]byte) error {
	b := t.batch()
	b.Queue(postgresRead, keys).Query(func(rows pgx.Rows) error {
		found, err := recordsIn(rows)
		for _, r := range inOrder(keys, found) {
			t.seen[string(r.Key)] = r
		}
		return err
	})
	return sendPrepared(ctx, t.conn, b)
}

// batch returns a new batch, which starts with BEGIN if the transaction has not begun.
func (t *postgresTx) batch() *pgx.Batch {
	b := &pgx.Batch{}
	if !t.begun {
		t.begun = true
		b.Queue(postgresBegin)
	}
	return b
}

// ownVersion is the placeholder version of the transaction's own writes, which have no transaction
// ID yet.
const ownVersion = 1 << 32

// Put implements load.Tx.
func (t *postgresTx) Put(key, value []byte) {
	put := postgresPut{key: bytes.Clone(key), value: bytes.Clone(value), update: t.seen[string(key)].Version != 0}
	t.seen[string(key)] = load.Record{Key: put.key, Value: put.value, Version: ownVersion}
	if i := slices.IndexFunc(t.puts, func(p postgresPut) bool { return bytes.Equal(p.key, key) }); i >= 0 {
		t.puts[i].value = put.value
		return
	}
	t.puts = append(t.puts, put)
}

// commit writes rows in key order to avoid deadlocks, and commits.
func (t *postgresTx) commit(ctx context.Context) error {
	if len(t.puts) == 0 && !t.begun {
		return nil
	}
	slices.SortFunc(t.puts, func(a, b postgresPut) int { return bytes.Compare(a.key, b.key) })
	b := t.batch()
	for _, p := range t.puts {
		statement := postgresUpsert
		if p.update {
			statement = postgresUpdate
		}
		b.Queue(statement, p.key, p.value)
	}
	b.Queue(postgresCommit)
	return sendPrepared(ctx, t.conn, b)
}
