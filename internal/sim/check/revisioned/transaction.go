package revisioned

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// run is the result of a transaction on the model: the branch that it took, and the rows that each
// step found.
type run struct {
	succeeded bool
	steps     []step
}

// step is one executed operation.
type step struct {
	op    *kv.Operation
	found []kv.KeyValue // the rows in its range, in key order
	inner *run          // the result of a nested transaction
}

// draft is a transaction in progress: a base revision and the changes so far.
type draft struct {
	m       *model
	base    kv.Revision
	changes []kv.Change
	refused kv.Kind // the reason for rejecting the transaction, or 0
}

// do evaluates a transaction at revision base. Its changes belong to the next revision.
func (m *model) do(t *kv.Transaction, base kv.Revision) (*run, *draft) {
	d := &draft{m: m, base: base}
	return d.run(t), d
}

func (d *draft) run(t *kv.Transaction) *run {
	r := &run{succeeded: true}
	for i := range t.Compares {
		r.succeeded = r.succeeded && holds(&t.Compares[i], d.m.rows(t.Compares[i].Keys, d.base))
	}
	for i := range chosen(t, r.succeeded) {
		r.steps = append(r.steps, d.step(&chosen(t, r.succeeded)[i]))
	}
	return r
}

func chosen(t *kv.Transaction, succeeded bool) []kv.Operation {
	if succeeded {
		return t.Then
	}
	return t.Else
}

func (d *draft) step(op *kv.Operation) step {
	s := step{op: op}
	switch {
	case op.Range != nil && op.Range.Revision != 0:
		s.found = d.m.rows(op.Range.Keys, op.Range.Revision)
	case op.Range != nil:
		s.found = d.rows(op.Range.Keys)
	case op.Put != nil:
		s.found = d.rows(kv.Keys{Key: op.Put.Key})
		d.put(op.Put, s.found)
	case op.Delete != nil:
		s.found = d.rows(op.Delete.Keys)
		for i := range s.found {
			d.change(kv.Change{
				KeyValue: kv.KeyValue{Key: s.found[i].Key, ModRevision: d.base + 1},
				Deleted:  true, Previous: &s.found[i],
			})
		}
	case op.Transaction != nil:
		s.inner = d.run(op.Transaction)
	}
	return s
}

func (d *draft) put(p *kv.RevisionPut, found []kv.KeyValue) {
	row := kv.KeyValue{
		Key: p.Key, Value: p.Value, Lease: p.Lease, CreateRevision: d.base + 1, ModRevision: d.base + 1, Version: 1,
	}
	if len(found) == 0 {
		if p.KeepValue || p.KeepLease {
			d.refuse(kv.NotFound)
		}
		d.change(kv.Change{KeyValue: row})
		return
	}
	was := &found[0]
	row.CreateRevision = was.CreateRevision
	row.Version = was.Version + 1
	if p.KeepValue {
		row.Value = was.Value
	}
	if p.KeepLease {
		row.Lease = was.Lease
	}
	d.change(kv.Change{KeyValue: row, Previous: was})
}

// change adds a change. A key may change only once per revision.
func (d *draft) change(c kv.Change) {
	if slices.ContainsFunc(d.changes, func(o kv.Change) bool { return bytes.Equal(o.Key, c.Key) }) {
		d.refuse(kv.Invalid)
	}
	d.changes = append(d.changes, c)
}

// refuse rejects the transaction. The first reason takes precedence.
func (d *draft) refuse(why kv.Kind) { d.refused = cmp.Or(d.refused, why) }

// rows returns the rows of a range, including the transaction's changes so far.
func (d *draft) rows(k kv.Keys) []kv.KeyValue {
	rows := d.m.rows(k, d.base)
	for _, c := range d.changes {
		i, there := slices.BinarySearchFunc(rows, c.Key, func(r kv.KeyValue, k kv.Key) int {
			return bytes.Compare(r.Key, k)
		})
		switch {
		case !k.Span().Contains(c.Key):
		case c.Deleted && there:
			rows = slices.Delete(rows, i, i+1)
		case there:
			rows[i] = c.KeyValue
		case !c.Deleted:
			rows = slices.Insert(rows, i, c.KeyValue)
		}
	}
	return rows
}

// holds reports whether a comparison is true for all rows. An empty range is treated as one row of
// zeros, for which value comparisons fail.
func holds(c *kv.Compare, rows []kv.KeyValue) bool {
	if len(rows) == 0 {
		return c.Target != kv.CompareValue && compared(c, &kv.KeyValue{})
	}
	return !slices.ContainsFunc(rows, func(r kv.KeyValue) bool { return !compared(c, &r) })
}

func compared(c *kv.Compare, r *kv.KeyValue) bool {
	order := 0
	switch c.Target {
	case kv.CompareVersion:
		order = cmp.Compare(r.Version, c.Number)
	case kv.CompareCreateRevision:
		order = cmp.Compare(int64(r.CreateRevision), c.Number)
	case kv.CompareModRevision:
		order = cmp.Compare(int64(r.ModRevision), c.Number)
	case kv.CompareLease:
		order = cmp.Compare(int64(r.Lease), c.Number)
	case kv.CompareValue:
		order = bytes.Compare(r.Value, c.Value)
	}
	switch c.Result {
	case kv.CompareEqual:
		return order == 0
	case kv.CompareGreater:
		return order > 0
	case kv.CompareLess:
		return order < 0
	}
	return order != 0
}

// wrote infers from a transaction's response whether it changed any key. A put always does, and a
// delete returns the number of deleted keys.
func wrote(t *kv.Transaction, succeeded bool, results []kv.Result) bool {
	ops := chosen(t, succeeded)
	for i, r := range results[:min(len(results), len(ops))] {
		switch op := ops[i]; {
		case op.Put != nil, op.Delete != nil && r.Count > 0:
			return true
		case op.Transaction != nil && r.Transaction != nil &&
			wrote(op.Transaction, r.Transaction.Succeeded, r.Transaction.Results):
			return true
		}
	}
	return false
}
