package api

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// checkDuplicateKeys rejects a transaction that could change a key twice, because all its changes
// share one revision. The two branches may use the same keys, since only one of them runs.
// Deletions may overlap, since deleting an absent key is not a change.
func checkDuplicateKeys(r *pb.TxnRequest) error {
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		if len(branch) == 1 && branch[0].GetRequestTxn() == nil {
			continue
		}
		if !(&changes{}).add(branch) {
			return rpctypes.ErrGRPCDuplicateKey
		}
	}
	return nil
}

// changes is the set of keys that some operations may change.
type changes struct {
	puts    map[string]bool
	deletes spans
}

// add adds the keys that a branch may change to the empty set c. It returns false if two operations
// of the branch conflict. It compares the branch's halves, because comparing each operation with
// all earlier ones would take quadratic time.
func (c *changes) add(branch []*pb.RequestOp) bool {
	switch {
	case len(branch) == 0:
		return true
	case len(branch) > 1:
		var rest changes
		distinct := c.add(branch[:len(branch)/2])
		if !distinct {
			return false
		}
		distinct = rest.add(branch[len(branch)/2:])
		if !distinct || c.conflictsWith(&rest) {
			return false
		}
		c.merge(&rest)
		return true
	case branch[0].GetRequestTxn() != nil:
		return c.addTxn(branch[0].GetRequestTxn())
	}
	c.addOne(branch[0])
	return true
}

func (c *changes) addOne(op *pb.RequestOp) {
	if r := op.GetRequestPut(); r != nil {
		c.puts = map[string]bool{string(r.Key): true}
	}
	if r := op.GetRequestDeleteRange(); r != nil {
		c.deletes = c.deletes.with(spans{spanOf(r.Key, r.RangeEnd)})
	}
}

// addTxn is add for a nested transaction. Its branches are not compared with each other, because
// only one of them runs, but the keys of both can conflict with the enclosing branch.
func (c *changes) addTxn(r *pb.TxnRequest) bool {
	var other changes
	distinct := c.add(r.Success)
	if !distinct {
		return false
	}
	distinct = other.add(r.Failure)
	if !distinct {
		return false
	}
	c.merge(&other)
	return true
}

// conflictsWith reports whether either set puts a key that the other set puts or deletes.
func (c *changes) conflictsWith(o *changes) bool {
	for k := range o.puts {
		if c.puts[k] || c.deletes.contains(k) {
			return true
		}
	}
	if len(o.deletes) > 0 {
		for k := range c.puts {
			if o.deletes.contains(k) {
				return true
			}
		}
	}
	return false
}

func (c *changes) merge(o *changes) {
	if c.puts == nil {
		c.puts = o.puts
	} else {
		for k := range o.puts {
			c.puts[k] = true
		}
	}
	c.deletes = c.deletes.with(o.deletes)
}

// span is the half-open key range [start, end).
type span struct {
	start, end []byte
	open       bool // no upper bound
}

// spanOf converts an etcd key and range end to a span.
func spanOf(key, end []byte) span {
	switch {
	case len(end) == 0:
		return span{start: key, end: append(slices.Clone(key), 0)}
	case len(end) == 1 && end[0] == 0:
		return span{start: key, open: true}
	}
	return span{start: key, end: end}
}

// spans is a sorted list of disjoint spans.
type spans []span

// contains reports whether any span contains key.
func (s spans) contains(key string) bool {
	i, found := slices.BinarySearchFunc(s, key, func(x span, k string) int { return cmp.Compare(string(x.start), k) })
	if found {
		return true
	}
	return i > 0 && (s[i-1].open || key < string(s[i-1].end))
}

func (s spans) with(o spans) spans {
	if len(o) == 0 {
		return s
	}
	all := slices.Concat(s, o)
	slices.SortFunc(all, func(a, b span) int { return bytes.Compare(a.start, b.start) })
	out := all[:0]
	for _, x := range all {
		if !x.open && bytes.Compare(x.start, x.end) >= 0 {
			continue // empty span
		}
		if n := len(out); n > 0 && (out[n-1].open || bytes.Compare(x.start, out[n-1].end) <= 0) {
			if last := &out[n-1]; !last.open && (x.open || bytes.Compare(x.end, last.end) > 0) {
				last.end = x.end
				last.open = x.open
			}
			continue
		}
		out = append(out, x)
	}
	return out
}
