package conformance

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// goDriver uses package client. It overwrites every slice that it has passed or received as soon as
// the call has returned, like a program that reuses its buffers.
type goDriver struct {
	p         *program
	client    *client.Client
	lent      [][]byte
	iterators iterators
	txs       map[int]*goTransaction
	snapshots map[int]*client.Snapshot
	owners    map[int]client.Owner
	granted   *client.Lease // the latest lease of this client
}

// goTransaction is the current attempt of a transaction.
type goTransaction struct {
	*client.Tx
	commit   func(context.Context) (client.Commit, error)
	rollback func()
}

func newGoDriver(p *program, as login) driver {
	c, err := openGoClient(p, as)
	p.must(err)
	return &goDriver{
		p: p, client: c, iterators: iterators{},
		txs: map[int]*goTransaction{}, snapshots: map[int]*client.Snapshot{}, owners: map[int]client.Owner{},
	}
}

func (d *goDriver) close() {
	d.iterators.close()
	for _, t := range d.txs {
		t.rollback()
	}
	_ = d.client.Close() // it never fails
}

func (d *goDriver) lend(s data) []byte {
	b := []byte(s)
	d.lent = append(d.lent, b)
	return b
}

func (d *goDriver) reuse() {
	for _, b := range d.lent {
		for i := range b {
			b[i] = 'q'
		}
	}
	d.lent = nil
}

func (d *goDriver) rangeOf(c call) client.Range {
	if c.Prefix != "" {
		return client.Prefix(d.lend(c.Prefix))
	}
	if c.Start+c.End == "" {
		return client.All()
	}
	var r client.Range
	if c.Start != "" {
		r.Start = d.lend(c.Start)
	}
	if c.End != "" {
		r.End = d.lend(c.End)
	}
	return r
}

func (d *goDriver) row(p client.Pair) row {
	r := row{Key: data(p.Key), Value: data(p.Value)}
	if d.lent = append(d.lent, p.Key, p.Value); p.Version != client.Buffered {
		r.Version = uint64(p.Version)
	}
	if !p.Expires.IsZero() {
		r.Expires = p.Expires.UnixMilli()
	}
	return r
}

func (d *goDriver) do(c call) (r result) {
	defer func() {
		if cause := recover(); cause != nil {
			r = result{Err: "panic", Message: fmt.Sprint(cause)}
		}
	}()
	defer d.reuse()
	ctx := d.p.ctx
	if c.GiveUp {
		defer d.p.freeze()()
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, giveUpAfter)
		defer cancel()
	}
	r, err := d.call(ctx, d.client.In(c.Keyspace), c)
	if err != nil {
		r = result{Err: goKind(err), Message: err.Error(), Rows: r.Rows}
	}
	if lost, is := errors.AsType[*client.AmbiguousError](err); is {
		r.Token = lost.Token
	}
	return r
}

func goKind(err error) string {
	for _, k := range []struct {
		err  error
		kind string
	}{
		{client.ErrAmbiguous, "ambiguous"},
		{client.ErrNoKeyspace, "not_found"},
		{client.ErrNotFound, "key_not_found"},
		{client.ErrConflict, "conflict"},
		{client.ErrFenced, "fenced"},
		{client.ErrCAS, "expectation_failed"},
		{client.ErrLocked, "locked"},
		{client.ErrLeaseLost, "no_lease"},
		{context.DeadlineExceeded, "timeout"},
	} {
		if errors.Is(err, k.err) {
			return k.kind
		}
	}
	return strings.ReplaceAll(kv.KindOf(err).String(), " ", "_")
}

func committed(done client.Commit, err error) (result, error) {
	r := result{Stamp: uint64(done.Timestamp)}
	for _, key := range done.Appended() {
		r.Appended = append(r.Appended, data(key))
	}
	return r, err
}

func (d *goDriver) call(ctx context.Context, db *client.Client, c call) (r result, err error) {
	switch c.Op {
	case "get", "scan", "count", "list", "history":
		return d.read(ctx, db, c)
	case "check":
		d.txs[c.Session].In(c.Keyspace).Check(d.lend(c.Key), d.condition(c))
	case "put", "delete", "add", "delete_range", "append":
		return d.write(ctx, db, c)
	case "renew":
		return committed(db.Renew(ctx, d.lend(c.Key), c.duration()))
	case "ttl":
		at, expires, err := db.ExpiresAt(ctx, d.lend(c.Key))
		if expires {
			r.Number, r.Left = at.UnixMilli(), time.Until(at).Milliseconds()
		}
		return r, err
	case "watch":
		return d.watch(ctx, db, c)
	case "next":
		return d.iterators.take(c)
	case "delete_in_batches":
		return d.deleteInBatches(ctx, db, c)
	case "estimate_size":
		size, err := db.EstimateSize(ctx, d.rangeOf(c))
		return result{Number: size.Keys, Bytes: size.Bytes}, err
	case "timestamp":
		at, err := d.txs[c.Session].In(c.Keyspace).Timestamp(ctx)
		return result{Stamp: uint64(at)}, err
	case "abandon":
		d.iterators[c.Handle].stop()
	case "begin":
		return r, d.begin(ctx, db, c)
	case "commit":
		return committed(d.txs[c.Session].commit(ctx))
	case "snapshot":
		d.snapshots[c.Session], err = db.Snapshot(ctx)
	case "end":
		if s := d.snapshots[c.Session]; s != nil {
			return r, s.Close()
		}
		d.txs[c.Session].rollback()
	case "create_keyspace", "keyspaces":
		return d.catalog(ctx, c)
	case "outcome":
		o, err := db.OutcomeOf(ctx, c.Token)
		if err == nil && o == client.Unknown {
			err = client.ErrAmbiguous
		}
		return result{Committed: o == client.Committed}, err
	default:
		return d.coordinate(ctx, db, c)
	}
	return r, err
}

func (d *goDriver) catalog(ctx context.Context, c call) (r result, _ error) {
	switch {
	case c.Buckets > 0:
		return r, d.client.Admin().CreateKeyspace(ctx, c.Name, client.ByHash(c.Buckets))
	case c.Op == "create_keyspace":
		return r, d.client.Admin().CreateKeyspace(ctx, c.Name, client.ByRange(d.lend(c.Key)))
	}
	all, err := d.client.Admin().Keyspaces(ctx)
	for _, k := range all {
		r.Rows = append(r.Rows, row{Key: data(k.Name), Value: data(k.Scheme.String()), Version: uint64(k.ID)})
	}
	return r, err
}

func (c call) duration() time.Duration { return time.Duration(c.TTL) * time.Millisecond }

// begin starts a transaction. Update runs as a coroutine, whose function returns at the commit.
func (d *goDriver) begin(ctx context.Context, db *client.Client, c call) (err error) {
	t, priority := &goTransaction{}, client.WithPriority(client.Priority(c.Priority))
	if !c.Managed {
		if t.Tx, err = db.Begin(ctx, priority); err == nil {
			d.txs[c.Session], t.commit, t.rollback = t, t.Commit, func() { _ = t.Rollback(ctx) } // it may have ended
		}
		return err
	}
	var done client.Commit
	attempt, stop := iter.Pull(func(yield func(*client.Tx) bool) {
		done, err = db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			if !yield(tx) {
				return errors.New("rolled back")
			}
			return nil
		}, priority)
	})
	t.commit = func(context.Context) (client.Commit, error) {
		if t.Tx, _ = attempt(); t.Tx != nil {
			return done, client.ErrConflict
		}
		return done, err
	}
	d.txs[c.Session], t.rollback = t, stop
	t.Tx, _ = attempt()
	return err
}

// iterate opens an iterator. The caller's buffers are reused before its first row, or after it.
func iterate[T any](d *goDriver, c call, items iter.Seq2[T, error], convert func(T) row) (result, error) {
	if c.spelled(0) {
		d.reuse()
	}
	return d.iterators.open(c, func(yield func(row, error) bool) {
		for item, err := range items {
			r := convert(item)
			if d.reuse(); !yield(r, err) {
				return
			}
		}
	})
}

func (d *goDriver) read(ctx context.Context, db *client.Client, c call) (r result, err error) {
	var in client.Reader
	if s := d.snapshots[c.Session]; s != nil {
		in = s.In(c.Keyspace)
	} else if t := d.txs[c.Session]; t != nil {
		if in = t.In(c.Keyspace); c.Peek {
			in = t.In(c.Keyspace).Peek()
		}
	}
	var bound []client.ReadOption
	var options []client.ScanOption
	if c.At != 0 {
		bound = append(bound, client.WithBound(client.At(client.Timestamp(c.At))))
		options = append(options, bound[0])
	}
	if c.Expiry {
		bound = append(bound, client.WithExpiry())
		options = append(options, client.WithExpiry())
	}
	if c.Limit != 0 {
		options = append(options, client.Limit(c.Limit))
	}
	if c.Reverse {
		options = append(options, client.Reverse())
	}
	if c.KeysOnly {
		options = append(options, client.KeysOnly())
	}
	switch {
	case c.Op == "get":
		return d.get(ctx, db, in, c, bound)
	case c.Op == "count":
		r.Number, err = db.Count(ctx, d.rangeOf(c), options...)
		return r, err
	case c.Op == "list":
		list := db.List
		if tx, is := in.(*client.Tx); is {
			list = tx.List
		}
		return iterate(d, c, list(ctx, d.lend(c.Prefix), d.lend("/"), options...), func(e client.Entry) row {
			r := d.row(e.Pair)
			r.IsPrefix = e.IsPrefix
			return r
		})
	case c.Op == "history":
		return iterate(d, c, db.History(ctx, d.lend(c.Key), options...), func(v client.Version) row {
			return row{Value: data(v.Value), Version: uint64(v.Timestamp), Deleted: v.Deleted}
		})
	case in != nil:
		return iterate(d, c, in.Scan(ctx, d.rangeOf(c), options...), d.row)
	}
	return iterate(d, c, db.Scan(ctx, d.rangeOf(c), options...), d.row)
}

func (d *goDriver) get(ctx context.Context, db *client.Client, in client.Reader, c call, bound []client.ReadOption) (r result, err error) {
	var keys [][]byte
	for _, key := range c.Keys {
		keys = append(keys, d.lend(key))
	}
	pairs := make([]client.Pair, 1)
	switch tx, _ := in.(*client.Tx); {
	case len(keys) > 1 && in != nil:
		pairs, err = in.GetMany(ctx, keys...)
	case len(keys) > 1:
		pairs, err = db.GetMany(ctx, keys, bound...)
	case c.ForUpdate, tx != nil && !c.Peek && c.spelled(0) && strings.HasPrefix(string(keys[0]), "a"): // a claim needs write access
		pairs[0], err = tx.GetForUpdate(ctx, keys[0])
	case in != nil:
		pairs[0], err = in.Get(ctx, keys[0])
	default:
		pairs[0], err = db.Get(ctx, keys[0], bound...)
	}
	for _, p := range pairs {
		if p.Version != 0 {
			r.Rows = append(r.Rows, d.row(p))
		}
	}
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	return r, err
}

func (d *goDriver) condition(c call) client.Expect {
	return map[string]client.Expect{
		"absent": client.Absent(), "exists": client.Exists(), "version": client.VersionIs(client.Timestamp(c.IfVersion)),
		"value": client.ValueIs(d.lend(c.IfValue)), "between": client.Between(c.Min, c.Max),
	}[c.If]
}

func (d *goDriver) writeOptions(ctx context.Context, c call) (options []client.WriteOption, _ error) {
	if c.TTL != 0 {
		options = append(options, client.WithTTL(c.duration()))
	}
	if c.Keep {
		options = append(options, client.KeepTTL())
	}
	if c.NoTTL {
		options = append(options, client.NoTTL())
	}
	if c.If != "" {
		options = append(options, client.If(d.condition(c)))
	}
	if d.granted != nil && c.Lease == int64(d.granted.ID()) && c.spelled(4) {
		options = append(options, client.WithLease(d.granted))
	} else if c.Lease != 0 {
		l, err := d.client.KeepAlive(ctx, client.LeaseID(c.Lease))
		if err != nil {
			return nil, err
		}
		l.Detach()
		options = append(options, client.WithLease(l))
	}
	return options, nil
}

func (d *goDriver) write(ctx context.Context, db *client.Client, c call) (r result, _ error) {
	options, err := d.writeOptions(ctx, c)
	if err != nil {
		return r, err
	}
	key, value := d.lend(c.Key), d.lend(c.Value)
	buffer := func(_ context.Context, tx *client.Tx) error {
		switch c.Op {
		case "put":
			tx.Put(key, value, options...)
		case "append":
			tx.Append(key, value, options...)
		case "delete":
			tx.Delete(key, options...)
		case "add":
			if c.If != "" && len(options) == 1 && c.spelled(0) {
				tx.AddIf(key, d.condition(c), c.Delta)
			} else {
				tx.Add(key, c.Delta, options...)
			}
		default:
			tx.DeleteRange(d.rangeOf(c))
		}
		return nil
	}
	switch {
	case c.Session != 0:
		return r, buffer(ctx, d.txs[c.Session].In(c.Keyspace))
	case c.Op == "put" && len(options) == 0 && c.spelled(0):
		var done *client.Result[client.Commit]
		_ = db.Do(ctx, func(b *client.Batch) { // the result has the error
			done = b.Put(key, value)
			d.reuse()
		})
		return committed(done.Value())
	case c.Op == "put":
		return committed(db.Put(ctx, key, value, options...))
	case c.Op == "delete":
		return committed(db.Delete(ctx, key, options...))
	case c.Op == "add":
		sum, done, err := db.Add(ctx, key, c.Delta, options...)
		return result{Number: sum, Stamp: uint64(done.Timestamp)}, err
	}
	return committed(db.Update(ctx, buffer))
}

func (d *goDriver) watch(ctx context.Context, db *client.Client, c call) (result, error) {
	options := []client.WatchOption{client.WithPrev()}
	switch {
	case c.Token != "":
		options = append(options, client.ResumeFrom(d.lend(data(c.Token))))
	case c.At != 0:
		options = append(options, client.FromTimestamp(client.Timestamp(c.At)))
	case c.Initial:
		options = append(options, client.WithInitialScan())
	}
	return iterate(d, c, db.Watch(ctx, d.rangeOf(c), options...), func(e client.Event) row {
		r := d.row(e.Pair)
		r.Expired = e.Expired
		if c.Batch && e.More {
			e.Resume = nil
		}
		if r.Deleted, r.Token = e.Kind == client.Delete, string(e.Resume); e.Prev != nil {
			r.HasPrev, r.Prev = true, d.row(*e.Prev).Value
		}
		return r
	})
}

func (d *goDriver) coordinate(ctx context.Context, db *client.Client, c call) (r result, _ error) {
	switch owner := d.owners[c.Handle]; c.Op {
	case "grant":
		l, err := db.GrantLease(ctx, c.duration())
		if err == nil {
			d.granted, r.Lease = l, int64(l.ID())
		}
		return r, err
	case "revoke":
		return r, db.RevokeLease(ctx, client.LeaseID(c.Lease))
	case "acquire":
		return d.acquire(ctx, db.Group(c.Name), c)
	case "release":
		if c.Election {
			return r, owner.(*client.Leadership).Resign(ctx)
		}
		return r, owner.(*client.Lock).Unlock(ctx)
	case "fence":
		if owner != nil {
			return r, db.TakeFence(ctx, d.lend(c.Key), owner)
		}
		return committed(db.Update(ctx, func(ctx context.Context, tx *client.Tx) error { return tx.Fence(ctx, d.lend(c.Key), c.Fence) }))
	}
	panic("unknown call " + c.Op)
}

func (d *goDriver) acquire(ctx context.Context, g *client.Group, c call) (r result, _ error) {
	if !c.Election {
		l, err := g.TryLock(ctx, c.duration())
		if err == nil {
			d.owners[c.Handle], r.Number, r.Lease = l, int64(l.Token), int64(l.Lease().ID())
		}
		return r, err
	}
	m, err := g.Join(ctx, client.Member{Name: fmt.Sprint(c.Handle)}, c.duration())
	if err != nil {
		return r, err
	}
	l, err := g.Elect(ctx, m)
	if err == nil {
		d.owners[c.Handle], r.Number, r.Lease = l, int64(l.Token), int64(m.Lease().ID())
	}
	return r, err
}
