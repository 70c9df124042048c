package server

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
)

// revisionedCheck validates a request to a revisioned keyspace: all its keys must be in one
// keyspace, and the request must be within the limits.
type revisionedCheck struct {
	keyspace kv.KeyspaceID // the keyspace of the first key; 0 until a key has been seen
	totals   totals
}

func checkRevisioned(q *kv.RevisionedRequest) *kv.Error {
	var c revisionedCheck
	switch {
	case q.Range != nil:
		return c.keys(q.Range.Keys)
	case q.Transaction != nil:
		return c.transaction(q.Transaction, 1)
	case q.Changes != nil:
		if q.Changes.Wait > kv.ChangesWaitMax {
			return kv.Errorf(kv.Invalid, "a wait of %v for changes is too long: the maximum is %v; repeat the request to wait longer", q.Changes.Wait, kv.ChangesWaitMax)
		}
		return c.keys(q.Changes.Keys)
	case q.Lease != nil:
		if n := len(q.Lease.Renew); n > kv.CommitKeysMax {
			return kv.LimitError("leases of one renewal", kv.CommitKeysMax, int64(n), "renew them in several requests")
		}
	case q.State != nil:
		if e := q.State.Announce; e != nil && len(e.URL) > kv.AddressBytesMax {
			return kv.LimitError("bytes of an endpoint's URL", kv.AddressBytesMax,
				int64(len(e.URL)), "announce a shorter URL")
		}
	case q.Receipt != nil && q.Receipt.Write != nil:
		return checkRevisioned(q.Receipt.Write)
	case q.Import != nil:
		return c.imported(q.Import)
	case q.Compact == nil && q.Digest == nil && q.Jump == nil:
		return kv.Errorf(kv.Invalid, "a request to a revisioned keyspace must specify an operation")
	}
	return nil
}

func (c *revisionedCheck) imported(q *kv.Import) *kv.Error {
	for i := range q.Changes {
		x := &q.Changes[i]
		if err := c.key(x.Key); err != nil {
			return err
		}
		if x.ModRevision == 0 ||
			!x.Deleted && (x.CreateRevision == 0 || x.CreateRevision > x.ModRevision || x.Version <= 0) {
			return kv.Errorf(kv.Invalid, "cannot import a key with create revision %d, mod revision %d and version %d: the combination is invalid", x.CreateRevision, x.ModRevision, x.Version)
		}
		c.totals.keys++
		c.totals.bytes += len(x.Key) + len(x.Value)
	}
	for i := range q.Leases {
		for _, k := range q.Leases[i].Keys {
			if err := c.key(k); err != nil {
				return err
			}
		}
		c.totals.keys += len(q.Leases[i].Keys)
	}
	return c.totals.check()
}

// key validates a single key, and checks that it is in the same keyspace as the request's other
// keys.
func (c *revisionedCheck) key(k kv.Key) *kv.Error {
	if err := checkKey(k); err != nil {
		return err
	}
	return c.in(k)
}

func (c *revisionedCheck) in(k kv.Key) *kv.Error {
	if c.keyspace == 0 {
		c.keyspace = k.Keyspace()
	}
	if k.Keyspace() != c.keyspace || c.keyspace == 0 {
		return kv.Errorf(kv.Invalid, "the request has keys of keyspaces %d and %d: a request to a revisioned keyspace must stay within that keyspace", c.keyspace, k.Keyspace())
	}
	return nil
}

func (c *revisionedCheck) keys(k kv.Keys) *kv.Error {
	if len(k.End) == 0 {
		return c.key(k.Key)
	}
	for _, end := range [...]kv.Key{k.Key, k.End} {
		if len(end) > fullKeyBytesMax+1 { // allows for the successor of the longest key
			return kv.LimitError("key bytes", kv.KeyBytesMax,
				int64(len(end)-kv.KeyspacePrefixBytes), "use a shorter key")
		}
	}
	if err := c.in(k.Key); err != nil {
		return err
	}
	if bytes.Equal(k.End, kv.Keyspace{ID: c.keyspace}.Span().End) {
		return nil
	}
	return c.in(k.End)
}

// transaction validates a transaction at the given nesting depth, including its nested
// transactions.
func (c *revisionedCheck) transaction(q *kv.Transaction, depth int) *kv.Error {
	if depth > kv.TransactionDepthMax {
		return kv.LimitError("transactions within each other", kv.TransactionDepthMax,
			int64(depth), "reduce the nesting depth")
	}
	c.totals.keys += len(q.Compares) + len(q.Then) + len(q.Else)
	if err := c.totals.check(); err != nil {
		return err
	}
	for i := range q.Compares {
		if err := c.keys(q.Compares[i].Keys); err != nil {
			return err
		}
		c.totals.bytes += len(q.Compares[i].Value)
	}
	for _, all := range [...][]kv.Operation{q.Then, q.Else} {
		for i := range all {
			if err := c.operation(&all[i], depth); err != nil {
				return err
			}
		}
	}
	return c.totals.check()
}

func (c *revisionedCheck) operation(o *kv.Operation, depth int) *kv.Error {
	switch {
	case o.Range != nil:
		return c.keys(o.Range.Keys)
	case o.Delete != nil:
		return c.keys(o.Delete.Keys)
	case o.Transaction != nil:
		return c.transaction(o.Transaction, depth+1)
	case o.Put == nil:
		return kv.Errorf(kv.Invalid, "each operation of a transaction must be a range, put, delete or nested transaction")
	}
	if n := len(o.Put.Value); n > kv.ValueBytesMax {
		return kv.LimitError("value bytes", kv.ValueBytesMax, int64(n), "split the value across several keys")
	}
	c.totals.bytes += len(o.Put.Key) + len(o.Put.Value)
	return c.key(o.Put.Key)
}

// responseReservation returns the bytes to reserve for the response to q: the page size for scans,
// ranges and changes, and 0 for requests that return only a few keys.
func responseReservation(q *kv.Request) int {
	page := func(bytes int) int {
		if bytes > 0 {
			return bytes
		}
		return kv.ScanPageBytesMax
	}
	r := q.Revisioned
	switch {
	case q.Scan != nil && !q.Scan.CountOnly:
		return page(q.Scan.Bytes)
	case r != nil && r.Changes != nil:
		return page(r.Changes.Bytes)
	case r != nil && r.Range != nil && len(r.Range.End) > 0 && !r.Range.CountOnly:
		return page(r.Range.Bytes)
	}
	return 0
}
