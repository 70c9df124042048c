package kv

// SpaceLimit is the Error.What of a DiskFull error for a write that does not fit on the disks of
// its partition's replicas. Another leader would reject the write as well.
const SpaceLimit = "free bytes on the disks"

// leaseBytes is the approximate stored size of a lease.
const leaseBytes = 32

// EachWrite calls fn with the key and size of each write that the request may make. grows is false
// for writes that remain allowed when space has run out. A lease grant has a nil key. Deletes in a
// revisioned keyspace are omitted, because they write only for keys that exist.
func (r *Request) EachWrite(fn func(key Key, bytes int, grows bool)) {
	switch q := r.Revisioned; {
	case r.Commit != nil:
		eachWrite(r.Commit.Writes, fn)
		for i := range r.Commit.Parts {
			eachWrite(r.Commit.Parts[i].Writes, fn)
		}
	case r.Prepare != nil:
		eachWrite(r.Prepare.Writes, fn)
	case q == nil:
	case q.Transaction != nil:
		q.Transaction.eachPut(fn)
	case q.Import != nil:
		for i := range q.Import.Changes {
			c := &q.Import.Changes[i]
			fn(c.Key, len(c.Key)+len(c.Value), true)
		}
	case q.Lease != nil && q.Lease.Grant != nil:
		fn(nil, leaseBytes, true)
	}
}

func eachWrite(writes []Write, fn func(Key, int, bool)) {
	for i := range writes {
		w := &writes[i]
		// An adoption replaces a version. Refusing it would keep the keys of a full keyspace from expiring.
		fn(w.Key, len(w.Key)+len(w.Value), w.Kind != WriteDelete && w.Life.Mode != LifeAdopt)
	}
}

func (t *Transaction) eachPut(fn func(Key, int, bool)) {
	for _, branch := range [...][]Operation{t.Then, t.Else} {
		for _, o := range branch {
			if p := o.Put; p != nil {
				fn(p.Key, len(p.Key)+len(p.Value), !p.startsCompaction())
			} else if o.Transaction != nil {
				o.Transaction.eachPut(fn)
			}
		}
	}
}

// startsCompaction reports whether p is the put with which the Kubernetes API server starts each
// compaction. That put is admitted like a delete, because rejecting it would keep a full keyspace
// full forever.
func (p *RevisionPut) startsCompaction() bool {
	const key, valueBytesMax = "compact_rev_key", 20 // a revision in decimal digits
	return len(p.Value) <= valueBytesMax && len(p.Key) > KeyspacePrefixBytes &&
		string(p.Key[KeyspacePrefixBytes:]) == key
}
