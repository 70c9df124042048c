package opentx

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// Data is what the commands that work both inside and outside a transaction need. A missing key is
// client.ErrNotFound. A write in a transaction has the timestamp client.Buffered.
type Data interface {
	Get(ctx context.Context, key []byte, b query.Bound) (client.Pair, error)
	Scan(ctx context.Context, r query.Range) iter.Seq2[client.Pair, error]
	Count(ctx context.Context, r query.Range) (int64, error)
	Put(ctx context.Context, key, value []byte, opts ...client.WriteOption) (client.Commit, error)
	Append(ctx context.Context, prefix, value []byte, opts ...client.WriteOption) (client.Commit, error)
	// Delete removes the keys atomically. At least one key is required.
	Delete(ctx context.Context, keys ...[]byte) (client.Commit, error)
	CompareAndSet(
		ctx context.Context, key []byte, want kv.Expect, value []byte, opts ...client.WriteOption,
	) (client.Commit, error)
}

// View runs commands in one keyspace of a session. It implements Data.
type View struct {
	session  *Session
	keyspace string
}

// In returns the session's view of a keyspace. An empty name selects the keyspace that the session
// began in.
func (s *Session) In(keyspace string) *View { return &View{session: s, keyspace: keyspace} }

func (d *View) reader() client.Reader {
	s := d.session
	switch {
	case s.tx != nil:
		return in(s.tx, d.keyspace)
	case d.keyspace == "":
		return s.snapshot
	}
	return s.snapshot.In(d.keyspace)
}

// room returns an error if the transaction cannot accept another command.
func (d *View) room() error {
	if err := d.session.usable(); err != nil {
		return err
	}
	if n := len(d.session.steps); n >= StepsMax {
		return kv.LimitError("the number of commands in one transaction", StepsMax,
			int64(n)+1, "commit, and begin another transaction")
	}
	return nil
}

// readable returns an error if a read with the bound b cannot run in the transaction.
func (d *View) readable(b query.Bound) error {
	if b != (query.Bound{Peek: b.Peek}) {
		return kv.Errorf(kv.Invalid, "a transaction reads a single snapshot: omit --at, --stale-by and --max-stale; to read an older snapshot, use begin ro at -5s")
	}
	return d.room()
}

// note records a command for Retry. It skips read-only transactions, which are never retried.
func (d *View) note(x step) {
	if d.session.tx != nil {
		x.keyspace = d.keyspace
		d.session.steps = append(d.session.steps, x)
	}
}

// Get reads a key in the transaction and records the result for Retry.
func (d *View) Get(ctx context.Context, key []byte, b query.Bound) (client.Pair, error) {
	if err := d.readable(b); err != nil {
		return client.Pair{}, err
	}
	if r, ok := d.peeker(b); ok {
		return r.Get(ctx, key)
	}
	p, err := d.reader().Get(ctx, key)
	if first, bad := shownValue(p, err); bad == nil {
		d.note(step{name: "get " + literal.FormatKey(key), first: first, run: func(
			ctx context.Context, tx *client.Tx,
		) (shown, error) {
			return shownValue(tx.Get(ctx, key))
		}})
	}
	return p, err
}

// Scan implements Data. An interrupted scan is recorded as a scan limited to the rows that it
// returned.
func (d *View) Scan(ctx context.Context, r query.Range) iter.Seq2[client.Pair, error] {
	if from, ok := d.peeker(r.Bound); ok && d.readable(r.Bound) == nil {
		return r.Scan(ctx, from)
	}
	return func(yield func(client.Pair, error) bool) {
		if err := d.readable(r.Bound); err != nil {
			yield(client.Pair{}, err)
			return
		}
		var seen rowsSum
		whole := false
		defer func() {
			if !whole {
				r.Limit = seen.count
			}
			if whole || seen.count > 0 {
				d.note(step{
					name: name("scan", r), first: seen.shown(),
					run: func(ctx context.Context, tx *client.Tx) (shown, error) { return scanAgain(ctx, tx, r) },
				})
			}
		}()
		for p, err := range r.Scan(ctx, d.reader()) {
			if err == nil {
				seen.add(p)
			}
			if !yield(p, err) || err != nil {
				return
			}
		}
		whole = true
	}
}

func scanAgain(ctx context.Context, tx *client.Tx, r query.Range) (shown, error) {
	var seen rowsSum
	for p, err := range r.Scan(ctx, tx) {
		if err != nil {
			return shown{}, err
		}
		seen.add(p)
	}
	return seen.shown(), nil
}

// name describes a command over a range for use in messages.
func name(command string, r query.Range) string {
	switch {
	case len(r.Start) > 0 && bytes.Equal(r.End, kv.PrefixEnd(r.Start)):
		return command + " " + literal.FormatKey(r.Start)
	case len(r.Start) == 0 && len(r.End) == 0:
		return command
	}
	return fmt.Sprintf("%s of a range from %s", command, literal.FormatKey(r.Start))
}

// Count counts the keys in a range by scanning it in the transaction, and records the result for
// Retry.
func (d *View) Count(ctx context.Context, r query.Range) (int64, error) {
	if err := d.readable(r.Bound); err != nil {
		return 0, err
	}
	r.KeysOnly = true
	r.Limit = 0
	r.Reverse = false
	if from, ok := d.peeker(r.Bound); ok {
		return count(ctx, from, r)
	}
	n, err := count(ctx, d.reader(), r)
	if err == nil {
		d.note(step{name: name("count", r), first: shownCount(n), run: func(
			ctx context.Context, tx *client.Tx,
		) (shown, error) {
			n, err := count(ctx, tx, r)
			return shownCount(n), err
		}})
	}
	return n, err
}

func shownCount(n int64) shown { return shown{text: strconv.FormatInt(n, 10)} }

func count(ctx context.Context, from client.Reader, r query.Range) (n int64, err error) {
	for _, err := range r.Scan(ctx, from) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// write buffers a write and records it for Retry.
func (d *View) write(name string, do func(tx *client.Tx)) (client.Commit, error) {
	if err := d.writable(); err != nil {
		return client.Commit{}, err
	}
	do(in(d.session.tx, d.keyspace))
	d.session.written = true
	d.note(step{name: name, run: func(_ context.Context, tx *client.Tx) (shown, error) {
		do(tx)
		return shown{}, nil
	}})
	return d.buffered(), nil
}

func (d *View) writable() error {
	if d.session.tx == nil {
		return kv.Errorf(kv.Denied, "the transaction (%s) is read-only: to write, use begin without ro", d.session.Name())
	}
	return d.room()
}

func (d *View) buffered() client.Commit {
	return client.Commit{Timestamp: client.Buffered, ID: d.session.ID()}
}

// Put buffers a write in the transaction and records it for Retry.
func (d *View) Put(_ context.Context, key, value []byte, opts ...client.WriteOption) (client.Commit, error) {
	if err := checkSizes(key, value); err != nil {
		return client.Commit{}, err
	}
	return d.write("put "+literal.FormatKey(key), func(tx *client.Tx) { tx.Put(key, value, opts...) })
}

// Append buffers an append in the transaction and records it for Retry.
func (d *View) Append(_ context.Context, prefix, value []byte, opts ...client.WriteOption) (client.Commit, error) {
	if err := checkSizes(prefix, value); err != nil {
		return client.Commit{}, err
	}
	return d.write("append "+literal.FormatKey(prefix), func(tx *client.Tx) { tx.Append(prefix, value, opts...) })
}

// checkSizes rejects an invalid key or value size immediately, instead of at commit.
func checkSizes(key, value []byte) error {
	switch {
	case len(key) == 0:
		return kv.Errorf(kv.Invalid, "a key must have at least one byte")
	case len(key) > kv.KeyBytesMax:
		return kv.LimitError("key bytes", kv.KeyBytesMax, int64(len(key)), "use a shorter key")
	case len(value) > kv.ValueBytesMax:
		return kv.LimitError("value bytes", kv.ValueBytesMax, int64(len(value)), "store the value in parts")
	}
	return nil
}

// Delete buffers the deletion of keys in the transaction and records it for Retry.
func (d *View) Delete(_ context.Context, keys ...[]byte) (client.Commit, error) {
	for _, key := range keys {
		if err := checkSizes(key, nil); err != nil {
			return client.Commit{}, err
		}
	}
	return d.write("del "+literal.FormatKey(keys[0]), func(tx *client.Tx) {
		for _, key := range keys {
			tx.Delete(key)
		}
	})
}

// Add buffers an addition. It does not read the key, so additions do not conflict with each other. The
// commit fails if the value is not an integer.
func (d *View) Add(key []byte, delta int64, opts ...client.WriteOption) (client.Commit, error) {
	if err := checkSizes(key, nil); err != nil {
		return client.Commit{}, err
	}
	return d.write("add "+literal.FormatKey(key), func(tx *client.Tx) { tx.Add(key, delta, opts...) })
}

// CompareAndSet implements Data as a read followed by a write, so it sees the transaction's own writes. A
// failed comparison reveals information, and is therefore recorded as a read.
func (d *View) CompareAndSet(
	ctx context.Context, key []byte, want kv.Expect, value []byte, opts ...client.WriteOption,
) (client.Commit, error) {
	if err := checkSizes(key, value); err != nil {
		return client.Commit{}, err
	}
	if err := d.writable(); err != nil {
		return client.Commit{}, err
	}
	p, err := in(d.session.tx, d.keyspace).Get(ctx, key)
	found, bad := shownValue(p, err)
	if bad != nil {
		return client.Commit{}, bad
	}
	title := "cas " + literal.FormatKey(key)
	if err := refusal(key, p, err == nil, want); err != nil {
		d.note(step{name: title, first: found, run: func(ctx context.Context, tx *client.Tx) (shown, error) {
			return shownValue(tx.Get(ctx, key))
		}})
		return client.Commit{}, err
	}
	in(d.session.tx, d.keyspace).Put(key, value, opts...)
	d.session.written = true
	d.note(step{name: title, run: func(ctx context.Context, tx *client.Tx) (shown, error) {
		p, err := tx.Get(ctx, key)
		if _, bad := shownValue(p, err); bad != nil {
			return shown{}, bad
		}
		if err := refusal(key, p, err == nil, want); err != nil {
			return shown{}, err
		}
		tx.Put(key, value, opts...)
		return shown{}, nil
	}})
	return d.buffered(), nil
}

// refusal returns an Expectation error if the key does not match want, and nil if it does.
func refusal(key []byte, p client.Pair, found bool, want kv.Expect) error {
	var row *kv.Row
	if found {
		row = &kv.Row{Key: key, Value: slices.Clone(p.Value), Version: p.Version}
	}
	if want.Holds(row) {
		return nil
	}
	e := &kv.Error{Kind: kv.Expectation, Key: key}
	switch {
	case !found:
		return e.WithMessage("the key is absent")
	case p.Version == client.Buffered:
		return e.WithMessage("the key is not as expected after the transaction's own write to it")
	}
	e.Actual = row
	return e.WithMessage("the key is not as expected")
}

// peeker returns the reader for a read that must not conflict, or false for an ordinary read. Such
// a read is not a step, because a retry may see other data.
func (d *View) peeker(b query.Bound) (client.Reader, bool) {
	if d.session.tx != nil && b.Peek {
		return in(d.session.tx, d.keyspace).Peek(), true
	}
	return nil, false
}
