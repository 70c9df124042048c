package heat

import (
	"math/rand/v2"

	"github.com/kvd-db/kvd/kv"
)

// writesKeys reports whether a request may change keys.
func writesKeys(q *kv.Request) bool {
	if q.Revisioned != nil {
		return q.Revisioned.Transaction != nil && operationKey(q.Revisioned.Transaction, true, 0) != nil
	}
	return q.Writes()
}

// reads reports whether a request reads keys. Watches do not count, because they mostly wait.
func reads(q *kv.Request) bool {
	if r := q.Revisioned; r != nil {
		return r.Range != nil || r.Transaction != nil && operationKey(r.Transaction, false, 0) != nil
	}
	return q.Read != nil && len(q.Read.Keys) > 0 || q.Scan != nil && q.Scan.Feed == nil && !q.IsTimestampRequest()
}

// anyKey returns a random key that the request writes or, if it writes none, reads. A range is
// represented by its start key.
func anyKey(q *kv.Request) kv.Key {
	switch {
	case q.Read != nil:
		return q.Read.Keys[rand.IntN(len(q.Read.Keys))]
	case q.Scan != nil:
		return q.Scan.Span.Start
	case q.Commit != nil:
		return anyWrite(q.Commit)
	case q.Revisioned.Range != nil:
		return q.Revisioned.Range.Key
	}
	return operationKey(q.Revisioned.Transaction, writesKeys(q), int(rand.Int32()))
}

func anyWrite(c *kv.Commit) kv.Key {
	chosen, seen := c.Writes, len(c.Writes)
	for i := range c.Parts {
		part := c.Parts[i].Writes
		seen += len(part)
		if rand.IntN(seen) < len(part) {
			chosen = part
		}
	}
	return chosen[rand.IntN(len(chosen))].Key.Named()
}

// operationKey returns the key of a write operation, or of a read operation if write is false. It
// returns nil if there is none. The search starts at index skip and wraps around.
func operationKey(t *kv.Transaction, write bool, skip int) kv.Key {
	for _, list := range [...][]kv.Operation{t.Then, t.Else} {
		for i := range list {
			switch o := &list[(i+skip)%len(list)]; {
			case o.Put != nil && write:
				return o.Put.Key
			case o.Delete != nil && write:
				return o.Delete.Key
			case o.Range != nil && !write:
				return o.Range.Key
			case o.Transaction != nil:
				if key := operationKey(o.Transaction, write, skip); key != nil {
					return key
				}
			}
		}
	}
	return nil
}
