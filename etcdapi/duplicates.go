package etcdapi

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// checkTwice refuses a transaction in which a key may change twice: all changes of a transaction have one revision. Keys of
// the two branches of a transaction may be the same, since only one of them is done. A deletion that finds nothing any more is
// no change, so deletions may overlap.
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

// changes are the keys that operations may change.
type changes struct {
	puts    map[string]bool
	deletes spans
}

// add is false if one of them is changed already, or twice in the branch.
func (c *changes) add(branch []*pb.RequestOp) bool {
	for _, op := range branch {
		var one changes
		if r := op.GetRequestTxn(); r == nil {
			one.addOne(op)
		} else if !one.addTxn(r) {
			return false
		}
		if c.conflictsWith(&one) {
			return false
		}
		c.merge(&one)
	}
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

func (c *changes) addTxn(r *pb.TxnRequest) bool {
	var other changes
	if !c.add(r.Success) || !other.add(r.Failure) {
		return false
	}
	c.merge(&other)
	return true
}

// meets reports whether a key that one of them puts is put or deleted by the other.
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

// span is the keys from start to end, without end itself.
type span struct {
	start, end []byte
	open       bool // there is no end
}

// spanOf is what a request names by a key and an end of a range.
func spanOf(key, end []byte) span {
	switch {
	case len(end) == 0:
		return span{start: key, end: append(slices.Clone(key), 0)}
	case len(end) == 1 && end[0] == 0:
		return span{start: key, open: true}
	}
	return span{start: key, end: end}
}

// spans are apart from each other, and in order.
type spans []span

// contains finds the last span that begins at the key or before.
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
			continue // it holds no key
		}
		if n := len(out); n > 0 && (out[n-1].open || bytes.Compare(x.start, out[n-1].end) <= 0) {
			if last := &out[n-1]; !last.open && (x.open || bytes.Compare(x.end, last.end) > 0) {
				last.end, last.open = x.end, x.open
			}
			continue
		}
		out = append(out, x)
	}
	return out
}
