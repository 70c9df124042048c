package memory

import "github.com/kvd-db/kvd/kv"

// BodyCopies is how many copies of a write exist at once on its way to the engine: the request, the
// log entry, the log's write buffer or the message to a follower, and the engine's batch.
const BodyCopies = 4

// RowBytes is the memory overhead of one row in addition to its key and value: its decoded struct
// and its protocol buffer struct.
const RowBytes = 256

// RowCost returns the bytes to charge for a response row whose key and value have the given size.
// They count twice: once as read and once encoded.
func RowCost(bytes int) int64 { return 2*int64(bytes) + RowBytes }

// ResponseCost returns the bytes to charge for a response until it has been sent.
func ResponseCost(r *kv.Response) (n int64) {
	if r == nil {
		return 0
	}
	for i := range r.Rows {
		n += RowCost(len(r.Rows[i].Key) + len(r.Rows[i].Value))
	}
	for i := range r.Changes {
		c := &r.Changes[i]
		n += RowCost(len(c.Key) + len(c.Value))
		if c.Previous != nil {
			n += RowCost(len(c.Previous.Value))
		}
	}
	a := r.Revisioned
	if a == nil {
		return n
	}
	for i := range a.Changes {
		c := &a.Changes[i]
		n += RowCost(len(c.Key) + len(c.Value))
		if c.Previous != nil {
			n += RowCost(len(c.Previous.Key) + len(c.Previous.Value))
		}
	}
	for i := range a.Leases {
		for _, k := range a.Leases[i].Keys {
			n += RowCost(len(k))
		}
	}
	return n + rowsCost(a.Result.Rows) + resultsCost(a.Results)
}

func rowsCost(rows []kv.KeyValue) (n int64) {
	for i := range rows {
		n += RowCost(len(rows[i].Key) + len(rows[i].Value))
	}
	return n
}

func resultsCost(results []kv.Result) (n int64) {
	for i := range results {
		n += rowsCost(results[i].Rows)
		if results[i].Transaction != nil {
			n += resultsCost(results[i].Transaction.Results)
		}
	}
	return n
}

// LongBodyBytes is the request size above which a request counts as large, and must wait its turn
// for memory before its body is read.
const LongBodyBytes = SmallBytesMax / BodyCopies
