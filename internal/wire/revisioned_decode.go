package wire

import (
	"math"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// smallRange and smallTransaction are requests with inline storage, so that decoding a range, or a
// transaction of one comparison and one put, takes a single allocation.
type smallRange struct {
	revisioned kv.RevisionedRequest
	keys       kv.Range
}

type smallTransaction struct {
	revisioned  kv.RevisionedRequest
	transaction kv.Transaction
	compare     [1]kv.Compare
	operation   [1]kv.Operation
	put         kv.RevisionPut
}

func decodeRevisioned(r *reader) *kv.RevisionedRequest {
	what := r.Byte()
	if what != revisionedWithID && what != revisionedReceipt {
		return decodeRevisionedPart(r, what)
	}
	node, slot := kv.NodeID(r.Uvarint()), r.Uvarint()
	id := kv.WriteID{Node: node, Slot: uint16(slot), Seq: r.Uint64(), Term: kv.Term(r.Uvarint())}
	q := decodeRevisionedPart(r, r.Byte())
	switch {
	case slot > math.MaxUint16 || id.Seq == 0 || q == nil || !q.TakesID():
		r.fail()
		return nil
	case what == revisionedReceipt:
		return &kv.RevisionedRequest{Receipt: &kv.ReceiptQuery{ID: id, Write: q}}
	}
	q.ID = id
	return q
}

func decodeRevisionedPart(r *reader, what byte) *kv.RevisionedRequest {
	local := what&revisionedLocal != 0
	switch what &^ revisionedLocal {
	case revisionedRange:
		q := new(smallRange)
		r.keyRange(&q.keys)
		q.revisioned = kv.RevisionedRequest{Range: &q.keys, Local: local}
		return &q.revisioned
	case revisionedTransaction:
		q := new(smallTransaction)
		r.transaction(&q.transaction, q, 1)
		q.revisioned = kv.RevisionedRequest{Transaction: &q.transaction, Local: local}
		return &q.revisioned
	case revisionedScoped:
		return decodeScoped(r, local)
	case revisionedCompact:
		return &kv.RevisionedRequest{Compact: &kv.Compact{Revision: r.revision()}, Local: local}
	case revisionedChanges:
		flags := r.flags(flagPrevious | changesBefore | changesBounded | changesPiece)
		q := &kv.Changes{
			Previous: flags&flagPrevious != 0, Keys: r.keys(), After: r.revision(),
			Bytes: r.pageBytes(), Wait: r.duration(),
		}
		q.Bounded = flags&changesBounded != 0
		q.Piece = flags&changesPiece != 0
		if flags&changesBefore != 0 {
			q.Before = r.timestamp()
		}
		return &kv.RevisionedRequest{Changes: q, Local: local}
	case revisionedLease:
		return &kv.RevisionedRequest{Lease: r.leaseRequest(), Local: local}
	case revisionedDigest:
		return &kv.RevisionedRequest{Digest: &kv.RevisionDigest{Revision: r.revision()}, Local: local}
	case revisionedStable:
		return &kv.RevisionedRequest{Digest: &kv.RevisionDigest{Revision: r.revision(), Stable: true}, Local: local}
	case revisionedState:
		flags := r.flags(stateAnnounce | statePause | stateResume | stateGaps | stateHold)
		q := &kv.StateQuery{
			Pause: flags&statePause != 0, Resume: flags&stateResume != 0,
			Gaps: flags&stateGaps != 0, Hold: flags&stateHold != 0,
		}
		if flags&stateAnnounce != 0 {
			e := r.endpoint()
			q.Announce = &e
		}
		return &kv.RevisionedRequest{State: q, Local: local}
	case revisionedImport:
		id, flags := r.Uvarint(), r.flags(importFirst|flagGaps)
		return &kv.RevisionedRequest{Local: local, Import: &kv.Import{
			ID: id, First: flags&importFirst != 0, Changes: r.changes(), Leases: r.leases(),
			Newest: r.revision(), Compacted: r.revision(), Gaps: r.gaps(flags),
		}}
	case revisionedJump:
		return &kv.RevisionedRequest{Jump: &kv.Jump{To: r.revision()}, Local: local}
	}
	r.fail()
	return nil
}

// flags reads a flags byte, and fails if it has a bit that is not in known.
func (r *reader) flags(known byte) byte {
	f := r.Byte()
	if f&^known != 0 {
		r.fail()
	}
	return f
}

func (r *reader) revision() kv.Revision { return kv.Revision(r.Uvarint()) }

func (r *reader) lease() kv.LeaseID { return kv.LeaseID(r.Uvarint()) }

func (r *reader) keys() kv.Keys { return kv.Keys{Key: r.Bytes(), End: r.Bytes()} }

// int63 reads a non-negative number, and clamps it to math.MaxInt64.
func (r *reader) int63() int64 { return int64(min(r.Uvarint(), math.MaxInt64)) }

func (r *reader) duration() time.Duration { return time.Duration(r.int63()) }

func (r *reader) pageBytes() int { return int(min(r.Uvarint(), kv.ScanPageBytesMax)) }

func (r *reader) endpoint() kv.Endpoint {
	return kv.Endpoint{Node: kv.NodeID(r.Uvarint()), URL: string(r.Bytes())}
}

func (r *reader) keyRange(q *kv.Range) {
	flags := r.flags(rangeFlagsAll)
	q.KeysOnly = flags&rangeKeysOnly != 0
	q.CountOnly = flags&rangeCountOnly != 0
	q.Descending = flags&rangeDescending != 0
	q.Uncounted = flags&rangeUncounted != 0
	q.Sort = kv.SortTarget(r.Byte())
	if q.Sort > kv.SortValue {
		r.fail()
	}
	q.Keys = r.keys()
	q.Revision = r.revision()
	q.Limit = r.int63()
	q.Bytes = r.pageBytes()
	if flags&rangeFilters != 0 {
		q.ModMin = r.revision()
		q.ModMax = r.revision()
		q.CreateMin = r.revision()
		q.CreateMax = r.revision()
	}
}

// transaction decodes a transaction at the given nesting depth, using the storage in prealloc if
// that is not nil.
func (r *reader) transaction(q *kv.Transaction, prealloc *smallTransaction, depth int) {
	if depth > kv.TransactionDepthMax {
		r.fail()
		return
	}
	if n := r.Count(compareBytesMin); n > 0 {
		if n == 1 && prealloc != nil {
			q.Compares = prealloc.compare[:0]
		} else {
			q.Compares = make([]kv.Compare, 0, n)
		}
		for range n {
			q.Compares = append(q.Compares, r.compare())
		}
	}
	q.Then = r.operations(prealloc, depth)
	q.Else = r.operations(nil, depth)
}

func (r *reader) compare() kv.Compare {
	c := kv.Compare{Target: kv.CompareTarget(r.Byte()), Result: kv.CompareResult(r.Byte()), Keys: r.keys()}
	if c.Target > kv.CompareLease || c.Result > kv.CompareNotEqual {
		r.fail()
	}
	if c.Target == kv.CompareValue {
		c.Value = r.Bytes()
	} else {
		c.Number = r.varint()
	}
	return c
}

func (r *reader) operations(prealloc *smallTransaction, depth int) []kv.Operation {
	n := r.Count(operationBytesMin)
	if n == 0 {
		return nil
	}
	var all []kv.Operation
	if n == 1 && prealloc != nil {
		all = prealloc.operation[:0]
	} else {
		all, prealloc = make([]kv.Operation, 0, n), nil
	}
	for range n {
		all = append(all, r.operation(prealloc, depth))
	}
	return all
}

func (r *reader) operation(prealloc *smallTransaction, depth int) (o kv.Operation) {
	switch r.Byte() {
	case operationRange:
		o.Range = new(kv.Range)
		r.keyRange(o.Range)
	case operationPut:
		if prealloc != nil {
			o.Put = &prealloc.put
		} else {
			o.Put = new(kv.RevisionPut)
		}
		r.revisionPut(o.Put)
	case operationDelete:
		o.Delete = &kv.RevisionDelete{Previous: r.flags(flagPrevious) != 0, Keys: r.keys()}
	case operationTransaction:
		o.Transaction = new(kv.Transaction)
		r.transaction(o.Transaction, nil, depth+1)
	default:
		r.fail()
	}
	return o
}

func (r *reader) revisionPut(q *kv.RevisionPut) {
	flags := r.flags(putFlagsAll)
	q.Previous = flags&flagPrevious != 0
	q.KeepValue = flags&putKeepValue != 0
	q.KeepLease = flags&putKeepLease != 0
	q.Key = r.Bytes()
	q.Value = r.Bytes()
	q.Lease = r.lease()
}

func (r *reader) leaseRequest() *kv.LeaseRequest {
	q := new(kv.LeaseRequest)
	switch r.Byte() {
	case leaseGrant:
		q.Grant = &kv.LeaseGrant{ID: r.lease(), TTL: r.duration()}
	case leaseRevoke:
		q.Revoke = r.lease()
		if q.Revoke == 0 {
			r.fail()
		}
	case leaseRenew:
		n := r.count()
		if n == 0 {
			r.fail()
		}
		q.Renew = make([]kv.LeaseID, 0, n)
		for range n {
			q.Renew = append(q.Renew, r.lease())
		}
	case leaseLook:
		q.Look = &kv.LeaseLook{Keys: r.flags(1) != 0, ID: r.lease()}
	case leaseList:
		q.List = true
	default:
		r.fail()
	}
	return q
}
