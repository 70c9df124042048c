package audit

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

var writeOps = map[kv.WriteKind]string{kv.WritePut: "put", kv.WriteDelete: "delete", kv.WriteAdd: "add"}

// OfRequest returns the record of a request and its result, without the caller. a is nil if err is not.
func OfRequest(keyspace kv.KeyspaceID, q *kv.Request, a *kv.Response, err *kv.Error) *Record {
	r := &Record{Op: q.Kind().String(), Result: Result(err), keyspace: keyspace}
	if a == nil {
		a = &kv.Response{}
	}
	if q.Revisioned != nil {
		r.addRevisioned(q.Revisioned, a.Revisioned)
		return r
	}
	r.Timestamp = uint64(a.Timestamp)
	switch {
	case q.Commit != nil:
		r.Transaction = digest(q.Commit.ID)
		r.addWrites(q.Commit.Writes, a.Timestamp)
		for i := range q.Commit.Parts {
			r.addWrites(q.Commit.Parts[i].Writes, a.Timestamp)
		}
	case q.Outcome != nil:
		r.Transaction = digest(q.Outcome.ID)
		r.Detail = map[kv.Outcome]string{kv.OutcomeCommitted: "committed", kv.OutcomeAborted: "aborted"}[a.Outcome]
	case q.Read != nil:
		r.addReads(q.Read.Keys, kv.Span{})
	case q.Scan != nil:
		r.addReads(nil, q.Scan.Span)
	}
	for _, p := range q.Portions() {
		r.addReads(p.Keys, p.Span)
	}
	if q.IsWatch() {
		r.Op = "watch"
	}
	return r
}

// digest identifies the copies of a commit. The ID itself would let a reader abort the transaction.
func digest(id kv.TxID) string {
	if id.IsZero() {
		return ""
	}
	sum := sha256.Sum256(id[:])
	return hex.EncodeToString(sum[:8])
}

// addWrites describes the writes of a commit at c, which is 0 if it failed.
func (r *Record) addWrites(all []kv.Write, c kv.Timestamp) {
	for i := range all {
		r.add(writeOps[all[i].Kind], all[i].Key.At(c), nil)
	}
}

func (r *Record) addReads(keys []kv.Key, s kv.Span) {
	for _, k := range keys {
		r.add("read", k, nil)
	}
	if len(s.Start) > 0 {
		r.add("read", s.Start, s.End)
	}
}

// addRevisioned describes a request to a revisioned keyspace. a is nil if it failed.
func (r *Record) addRevisioned(q *kv.RevisionedRequest, a *kv.RevisedAnswer) {
	var result *kv.TransactionResult
	if a != nil {
		r.Revision = a.Revision
		result = &kv.TransactionResult{Succeeded: a.Succeeded, Results: a.Results}
	}
	switch {
	case q.Transaction != nil:
		r.Op = "commit"
		r.addTransaction(q.Transaction, result)
	case q.Range != nil:
		r.Op = "read"
		r.add("read", q.Range.Key, q.Range.End)
	case q.Changes != nil:
		r.Op = "watch"
		r.add("read", q.Changes.Key, q.Changes.End)
	case q.Compact != nil:
		r.Op = "compact"
		r.Detail = fmt.Sprint("revision=", q.Compact.Revision)
	case q.Import != nil, q.Jump != nil:
		r.Op = "import"
	case q.Lease != nil && q.Lease.Revoke != 0:
		r.Op = "lease-revoke"
		r.Lease = fmt.Sprintf("%016x", int64(q.Lease.Revoke))
	case q.Lease != nil && q.Lease.Grant != nil:
		r.Op = "lease-grant"
		if a != nil && len(a.Leases) > 0 {
			r.Lease = fmt.Sprintf("%016x", int64(a.Leases[0].ID))
		}
	default:
		r.Op = "status"
	}
}

// addTransaction adds the operations of the branch that ran, or of both if there is no result.
func (r *Record) addTransaction(t *kv.Transaction, result *kv.TransactionResult) {
	switch {
	case result == nil:
		r.addBranch(t.Then, nil)
		r.addBranch(t.Else, nil)
	case result.Succeeded:
		r.addBranch(t.Then, result.Results)
	default:
		r.addBranch(t.Else, result.Results)
	}
}

func (r *Record) addBranch(all []kv.Operation, results []kv.Result) {
	for i, o := range all {
		var result kv.Result
		if i < len(results) {
			result = results[i]
		}
		switch {
		case o.Range != nil:
			r.add("read", o.Range.Key, o.Range.End)
		case o.Put != nil:
			r.add("put", o.Put.Key, nil)
		case o.Delete != nil:
			r.add("delete", o.Delete.Key, o.Delete.End)
			r.Count += result.Count
		case o.Transaction != nil:
			r.addTransaction(o.Transaction, result.Transaction)
		}
	}
}
