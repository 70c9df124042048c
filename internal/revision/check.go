package revision

import (
	"github.com/kvd-db/kvd/kv"
)

// check rejects a malformed request, such as one with a key outside the keyspace or with a key or
// value too long for the engine. Such data must never reach the log, because every replica would
// treat it as local corruption. Limits on whole requests are enforced by package server, including
// for requests that originate on this node.
func check(q *kv.RevisionedRequest, keyspace kv.Span) *kv.Error {
	switch {
	case q.ID != kv.WriteID{} && (q.ID.Seq == 0 || !q.TakesID()):
		return kv.Errorf(kv.Invalid, "only a write can have a write ID, and its sequence number must not be 0")
	case q.Receipt != nil:
		if w := q.Receipt.Write; q.Receipt.ID.Seq == 0 || w == nil || !w.TakesID() || w.UsesID() {
			return kv.Errorf(kv.Invalid,
				"a receipt query, which asks for the outcome of an earlier write, must contain a write ID and the original write")
		}
		return check(q.Receipt.Write, keyspace)
	case q.Range != nil:
		return checkKeys(q.Range.Keys, keyspace)
	case q.Changes != nil && q.Changes.Before != 0 && q.Changes.Piece:
		return kv.Errorf(kv.Invalid,
			"a request for changes before a timestamp cannot also ask for part of a revision (Piece)")
	case q.Changes != nil:
		return checkKeys(q.Changes.Keys, keyspace)
	case q.Transaction != nil:
		return checkTransaction(q.Transaction, keyspace)
	case q.Import != nil:
		return checkImport(q.Import, keyspace)
	case q.Jump != nil && q.Jump.To > revisionMax:
		return kv.Errorf(kv.Invalid, "cannot jump to revision %d: the maximum is %d", q.Jump.To, revisionMax)
	}
	return nil
}

func checkTransaction(t *kv.Transaction, keyspace kv.Span) *kv.Error {
	for i := range t.Compares {
		if err := checkKeys(t.Compares[i].Keys, keyspace); err != nil {
			return err
		}
	}
	for _, branch := range [...][]kv.Operation{t.Then, t.Else} {
		for i := range branch {
			if err := checkOperation(&branch[i], keyspace); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkOperation(o *kv.Operation, keyspace kv.Span) *kv.Error {
	switch {
	case o.Range != nil:
		return checkKeys(o.Range.Keys, keyspace)
	case o.Put != nil:
		return checkWrite(o.Put.Key, o.Put.Value, keyspace)
	case o.Delete != nil:
		return checkKeys(o.Delete.Keys, keyspace)
	case o.Transaction != nil:
		return checkTransaction(o.Transaction, keyspace)
	}
	return kv.Errorf(kv.Invalid, "a transaction operation is empty; set a range, put, delete or nested transaction")
}

func checkImport(q *kv.Import, keyspace kv.Span) *kv.Error {
	for i := range q.Changes {
		if err := checkWrite(q.Changes[i].Key, q.Changes[i].Value, keyspace); err != nil {
			return err
		}
		if at := q.Changes[i].ModRevision; q.Newest != 0 && at > q.Newest {
			return kv.Errorf(kv.Invalid, "the import contains a change at revision %d, above its newest revision %d",
				at, q.Newest)
		}
	}
	for i := range q.Leases {
		for _, k := range q.Leases[i].Keys {
			if err := checkWrite(k, nil, keyspace); err != nil {
				return err
			}
		}
	}
	if q.Newest != 0 && q.Compacted > q.Newest {
		return kv.Errorf(kv.Invalid, "the imported history is compacted to revision %d, above its newest revision %d",
			q.Compacted, q.Newest)
	}
	if len(q.Gaps) > kv.RevisionGapsMax {
		return tooManyGaps(len(q.Gaps))
	}
	if _, inside := q.Gaps.Around(q.Compacted); inside || !q.Gaps.Valid(min(q.Newest, revisionMax)) {
		return kv.Errorf(kv.Invalid,
			"the revision gaps of an imported history must be in order, end at or before revision %d, and not contain the compacted revision", q.Newest)
	}
	return nil
}

// checkKeys validates keys that are only looked up. It accepts overlong keys, which match nothing.
func checkKeys(k kv.Keys, keyspace kv.Span) *kv.Error {
	if len(k.End) == 0 && keyspace.Contains(k.Key) ||
		len(k.End) != 0 && keyspace.ContainsSpan(kv.Span{Start: k.Key, End: k.End}) {
		return nil
	}
	return outside(k.Key)
}

func checkWrite(k kv.Key, value []byte, keyspace kv.Span) *kv.Error {
	switch {
	case !keyspace.Contains(k):
		return outside(k)
	case len(k) > kv.KeyspacePrefixBytes+kv.KeyBytesMax:
		return kv.LimitError("key bytes", kv.KeyBytesMax, int64(len(k)-kv.KeyspacePrefixBytes), "use a shorter key")
	case len(value) > kv.ValueBytesMax:
		return kv.LimitError("value bytes", kv.ValueBytesMax, int64(len(value)), "split the value across several keys")
	}
	return nil
}

func outside(k kv.Key) *kv.Error {
	return kv.Errorf(kv.Invalid,
		"key %x is outside the requested keyspace; send the request to the partition that holds the key",
		[]byte(k[:min(len(k), 64)]))
}
