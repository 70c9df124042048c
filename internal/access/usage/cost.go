package usage

import (
	"math"

	"github.com/kvd-db/kvd/kv"
)

// visitBytes is the charge for a key that is counted or deleted without being transferred.
const visitBytes = 32

// exempt reports whether no limit applies to a request (rule U14).
func exempt(keyspace string, q *kv.Request) bool {
	switch r := q.Revisioned; {
	case r == nil:
		return q.Outcome != nil || releasesClaims(q)
	case r.Lease != nil:
		return r.Lease.Grant == nil && !r.Lease.List
	case r.State != nil, r.Compact != nil:
		return true
	case keyspace == kv.KeyspaceLeases:
		return r.Transaction == nil || !puts(r.Transaction)
	default:
		return false
	}
}

// exemptMethods are the calls that no limit refuses, even on a new connection.
var exemptMethods = map[string]bool{
	"RenewLease": true, "GetLease": true, "RevokeLease": true, "GetLock": true,
	"Unlock": true, "Resign": true, "Outcome": true,
	"LeaseKeepAlive": true, "LeaseRevoke": true,
}

// releasesClaims reports whether q only lets other writers proceed. One form of that is a deletion whose
// condition never holds.
func releasesClaims(q *kv.Request) bool {
	if c := q.Commit; c != nil && len(c.Writes) == 1 {
		return c.Writes[0].Expect.Kind == kv.ExpectVersion && c.Writes[0].Expect.Version == math.MaxInt64
	}
	return q.Read != nil && q.Read.Protect != nil && q.Read.Protect.For == 0
}

func puts(t *kv.Transaction) bool {
	for _, branch := range [...][]kv.Operation{t.Then, t.Else} {
		for _, o := range branch {
			if o.Put != nil || o.Transaction != nil && puts(o.Transaction) {
				return true
			}
		}
	}
	return false
}

// requestsOf returns how many requests q counts as. A watch polls each partition even while nothing
// changes.
func requestsOf(q *kv.Request) int64 {
	if q.IsWatch() {
		return 0
	}
	return 1
}

// home returns the keyspace under which a request is listed. The anchor of a commit may be its expiry entry or
// its idempotency record.
func (m *Meter) home(anchor kv.KeyspaceID, q *kv.Request) kv.KeyspaceID {
	if q.Commit != nil && len(q.Commit.Parts) > 0 && m.Keyspace(anchor).Own() {
		for _, p := range q.Commit.Parts {
			if len(p.Writes) > 0 && !m.Keyspace(p.Writes[0].Key.Keyspace()).Own() {
				return p.Writes[0].Key.Keyspace()
			}
		}
	}
	return anchor
}

// work is what a response took: the bytes of its keys and values, and the keys that it only counts.
type work struct{ bytes, visited int64 }

func workOf(q *kv.Request, a *kv.Response) (w work) {
	if a == nil {
		return w
	}
	if !a.Sampled {
		w.visited = a.Count
	}
	for i := range a.Rows {
		w.add(a.Rows[i].Key, a.Rows[i].Value)
	}
	for i := range a.Changes {
		w.add(a.Changes[i].Key, a.Changes[i].Value)
	}
	if r := a.Revisioned; r != nil {
		w.addResult(&r.Result)
		if q.Revisioned.Range != nil && !q.Revisioned.Range.CountOnly {
			w.visited = 0 // each page of a listing counts all the keys after it
		}
		for i := range r.Results {
			w.addResult(&r.Results[i])
		}
		for i := range r.Changes {
			w.add(r.Changes[i].Key, r.Changes[i].Value)
		}
	}
	return w
}

func (w *work) add(key, value []byte) { w.bytes += int64(len(key) + len(value)) }

func (w *work) addResult(r *kv.Result) {
	w.visited += max(r.Count-int64(len(r.Rows)), 0)
	for i := range r.Rows {
		w.add(r.Rows[i].Key, r.Rows[i].Value)
	}
	if r.Transaction != nil {
		for i := range r.Transaction.Results {
			w.addResult(&r.Transaction.Results[i])
		}
	}
}
