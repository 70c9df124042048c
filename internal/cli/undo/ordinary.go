package undo

import (
	"context"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// ordinary is a range or hash keyspace.
type ordinary struct {
	cluster
	lifetimes bool // rows carry their lifetimes
}

func (o *ordinary) now(ctx context.Context) (Point, *kv.Error) {
	var now kv.Timestamp
	err := o.retry(ctx, func(ctx context.Context) (err *kv.Error) {
		now, err = o.router.NewTimestamp(ctx, o.Keyspace, nil)
		return err
	})
	return Point(now), err
}

func (o *ordinary) hold(context.Context) func() { return o.router.Hold(kv.Timestamp(o.After)).Release }

// read is like retry, and explains the lack of old versions.
func (o *ordinary) read(ctx context.Context, request func(context.Context) *kv.Error) *kv.Error {
	err := o.retry(ctx, request)
	if err != nil && err.Kind == kv.TooOld {
		return kv.Errorf(kv.TooOld, "keyspace %q retains its versions only from %v on: start the interval later, or restore a backup", o.Keyspace.Name, err.Oldest)
	}
	return err
}

// page returns the first page of a scan, from one partition, and the page's end.
func (o *ordinary) page(ctx context.Context, q kv.Scan) (rows []kv.Row, end kv.Key, err *kv.Error) {
	q.Bytes = pageBytes
	q.Lifetimes = o.lifetimes
	err = o.read(ctx, func(ctx context.Context) *kv.Error {
		call := o.router.NewCall() // never released, because it owns the response
		call.Op = routing.Op{Key: q.Span.Start, Request: kv.Request{Scan: &q}}
		a, err := call.Do(ctx)
		if err != nil {
			return err
		}
		rows, end = a.Rows, a.Resume
		if end == nil {
			end = call.Sent().Scan.Span.End
		}
		return nil
	})
	return rows, end, err
}

func (o *ordinary) narrow(ctx context.Context, s kv.Span, n int) (kv.Key, *kv.Error) {
	_, end, err := o.page(ctx, kv.Scan{
		Span: s, After: kv.Timestamp(o.After), Timestamp: kv.Timestamp(o.Until), KeysOnly: true, Keys: n,
	})
	return end, err
}

func (o *ordinary) before(ctx context.Context, s kv.Span, n int) ([]version, kv.Key, *kv.Error) {
	rows, end, err := o.page(ctx, kv.Scan{Span: s, Timestamp: kv.Timestamp(o.After), Keys: n})
	found := make([]version, len(rows))
	for i := range rows {
		found[i] = rowVersion(&rows[i])
	}
	return found, end, err
}

func rowVersion(r *kv.Row) version {
	v := version{key: r.Key, at: Point(r.Version), exists: true, value: r.Value}
	if r.Life != nil {
		v.life = r.Life.Lifetime
	}
	return v
}

func (o *ordinary) changes(ctx context.Context, s *kv.Span, after, upTo Point, visit func(version)) *kv.Error {
	for after < upTo {
		var page []kv.Changed
		var complete kv.Timestamp
		err := o.read(ctx, func(ctx context.Context) (err *kv.Error) {
			page, complete, err = o.router.Changes(ctx, []kv.Span{*s},
				kv.Feed{After: kv.Timestamp(after)}, kv.Timestamp(upTo))
			return err
		})
		if err != nil {
			return err
		}
		for _, c := range page {
			v := rowVersion(&c.Row)
			v.exists = !c.Deleted
			visit(v)
		}
		after = Point(complete)
	}
	return nil
}

func (o *ordinary) write(ctx context.Context, items []*item, _ Point) *kv.Error {
	_, err := o.commit(ctx, o.reversal(items))
	return err
}

// reversal lists the keys as read at the end of the interval, which rule K1 allows for any retained
// timestamp. The leader then rejects the commit if a key has any later version, even a deletion.
func (o *ordinary) reversal(items []*item) kv.Commit {
	q := kv.Commit{Start: kv.Timestamp(o.Until)}
	for _, x := range items {
		w := kv.Write{Kind: kv.WriteDelete, Key: x.key}
		if x.restores() {
			w.Kind = kv.WritePut
			w.Value = x.old.value
		}
		if x.restores() && !x.old.life.IsZero() {
			w.Life = kv.LifeChange{Mode: kv.LifeSet, Lifetime: x.old.life}
		}
		q.Reads = append(q.Reads, kv.ReadMark{Key: x.key})
		q.Writes = append(q.Writes, w)
	}
	return q
}

func (o *ordinary) commit(ctx context.Context, q kv.Commit) (kv.Timestamp, *kv.Error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	call := o.router.NewCall()
	defer call.Release()
	call.Commit = q
	call.Op = routing.Op{Key: q.Writes[0].Key, Split: true, Request: kv.Request{Commit: &call.Commit}}
	a, err := call.Do(ctx)
	if err != nil {
		return 0, err
	}
	return a.Timestamp, nil
}
