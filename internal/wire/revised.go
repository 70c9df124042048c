package wire

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The operation codes of a request to a revisioned keyspace.
const (
	revisedRange       = 1
	revisedTransaction = 2
	revisedCompact     = 3
	revisedChanges     = 4
	revisedLease       = 5
	revisedDigest      = 6
	revisedState       = 7
	revisedImport      = 8
	revisedWithID      = 9  // a kv.WriteID follows, and then the write
	revisedReceipt     = 10 // a query for a write's outcome, laid out like revisedWithID
	revisedScoped      = 11 // a lease scope follows, then a transaction or lease request; after any write ID
	revisedJump        = 12
	revisedStable      = 13 // a digest with kv.RevisionDigest.Stable

	revisedLocal = 0x80 // kv.Revised.Local; added to any code except 9 to 11
)

// The flags of a state query.
const (
	stateAnnounce = 1 // an endpoint follows
	statePause    = 2
	stateResume   = 4
	stateGaps     = 8
	stateHold     = 16
)

// The flags of an import, and of the state in a response.
const (
	importFirst    = 1
	stateImporting = 1
	flagGaps       = 2 // a list of gaps comes last
)

// changesBefore is a flag of a request for changes, in the same byte as flagPrevious. It means that
// a timestamp comes last.
const changesBefore = 2

// Further flags of a request for changes. They add no fields.
const (
	changesBounded = 4
	changesPiece   = 8
)

// The flags of a range.
const (
	rangeKeysOnly   = 1
	rangeCountOnly  = 2
	rangeDescending = 4
	rangeUncounted  = 8
	rangeFilters    = 16 // the four bounds on ModRevision and CreateRevision follow
	rangeFlagsAll   = rangeKeysOnly | rangeCountOnly | rangeDescending | rangeUncounted | rangeFilters
)

// The kinds of operation of a transaction.
const (
	operationRange       = 1
	operationPut         = 2
	operationDelete      = 3
	operationTransaction = 4
)

// The flags of a put. Deletes and requests for changes share flagPrevious.
const (
	flagPrevious = 1
	putKeepValue = 2
	putKeepLease = 4
	putFlagsAll  = flagPrevious | putKeepValue | putKeepLease
)

// The minimum encoded sizes of a comparison and an operation, in bytes.
const (
	compareBytesMin   = 5
	operationBytesMin = 4
)

// The kinds of lease request.
const (
	leaseGrant  = 1
	leaseRevoke = 2
	leaseRenew  = 3
	leaseLook   = 4
	leaseList   = 5
)

func appendRevised(b []byte, q *kv.Revised) []byte {
	local := flag(q.Local, revisedLocal)
	if q.ID != (kv.WriteID{}) {
		b = appendWriteID(append(b, revisedWithID), q.ID)
	}
	if q.Scope != nil {
		b = appendLeaseScope(append(b, revisedScoped), q.Scope)
	}
	switch {
	case q.Receipt != nil && q.Receipt.Write != nil:
		return appendRevised(appendWriteID(append(b, revisedReceipt), q.Receipt.ID), q.Receipt.Write)
	case q.Range != nil:
		return appendRange(append(b, revisedRange|local), q.Range)
	case q.Transaction != nil:
		return appendRevisionTransaction(append(b, revisedTransaction|local), q.Transaction)
	case q.Compact != nil:
		return binary.AppendUvarint(append(b, revisedCompact|local), uint64(q.Compact.Revision))
	case q.Changes != nil:
		return appendChanges(append(b, revisedChanges|local), q.Changes)
	case q.Lease != nil:
		return appendLeaseRequest(append(b, revisedLease|local), q.Lease)
	case q.Digest != nil && q.Digest.Stable:
		return binary.AppendUvarint(append(b, revisedStable|local), uint64(q.Digest.Revision))
	case q.Digest != nil:
		return binary.AppendUvarint(append(b, revisedDigest|local), uint64(q.Digest.Revision))
	case q.State != nil:
		b = append(b, revisedState|local, flag(q.State.Announce != nil, stateAnnounce)|flag(q.State.Pause, statePause)|
			flag(q.State.Resume, stateResume)|flag(q.State.Gaps, stateGaps)|flag(q.State.Hold, stateHold))
		if q.State.Announce != nil {
			b = appendEndpoint(b, *q.State.Announce)
		}
		return b
	case q.Import != nil:
		return appendImport(append(b, revisedImport|local), q.Import)
	case q.Jump != nil:
		return binary.AppendUvarint(append(b, revisedJump|local), uint64(q.Jump.To))
	}
	return append(b, 0)
}

func appendWriteID(b []byte, id kv.WriteID) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(id.Node)), uint64(id.Slot))
	return binary.AppendUvarint(binary.BigEndian.AppendUint64(b, id.Seq), uint64(id.Term))
}

func appendImport(b []byte, q *kv.Import) []byte {
	b = append(binary.AppendUvarint(b, q.ID), flag(q.First, importFirst)|flag(len(q.Gaps) > 0, flagGaps))
	b = appendLeases(appendAllChanges(b, q.Changes, nil), q.Leases)
	return appendGaps(binary.AppendUvarint(binary.AppendUvarint(b, uint64(q.Newest)), uint64(q.Compacted)), q.Gaps)
}

// appendGaps appends a list of gaps, or nothing if it is empty. flagGaps tells the decoder whether
// the list is present.
func appendGaps(b []byte, gaps kv.RevisionGaps) []byte {
	if len(gaps) > 0 {
		b = binary.AppendUvarint(b, uint64(len(gaps)))
	}
	for _, g := range gaps {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(g.After)), uint64(g.To))
	}
	return b
}

func (r *reader) gaps(flags byte) (gaps kv.RevisionGaps) {
	if flags&flagGaps == 0 {
		return nil
	}
	for range r.Count(2) {
		gaps = append(gaps, kv.RevisionGap{After: r.revision(), To: r.revision()})
	}
	return gaps
}

func appendKeys(b []byte, k kv.Keys) []byte { return kv.AppendBytes(kv.AppendBytes(b, k.Key), k.End) }

func appendRange(b []byte, q *kv.Range) []byte {
	filters := q.ModMin|q.ModMax|q.CreateMin|q.CreateMax != 0
	b = append(b, flag(q.KeysOnly, rangeKeysOnly)|flag(q.CountOnly, rangeCountOnly)|flag(q.Descending, rangeDescending)|
		flag(q.Uncounted, rangeUncounted)|flag(filters, rangeFilters), byte(q.Sort))
	b = appendKeys(b, q.Keys)
	b = binary.AppendUvarint(b, uint64(q.Revision))
	b = binary.AppendUvarint(b, uint64(max(q.Limit, 0)))
	b = binary.AppendUvarint(b, uint64(max(q.Bytes, 0)))
	if filters {
		for _, r := range [...]kv.Revision{q.ModMin, q.ModMax, q.CreateMin, q.CreateMax} {
			b = binary.AppendUvarint(b, uint64(r))
		}
	}
	return b
}

func appendRevisionTransaction(b []byte, q *kv.Transaction) []byte {
	b = binary.AppendUvarint(b, uint64(len(q.Compares)))
	for i := range q.Compares {
		c := &q.Compares[i]
		b = appendKeys(append(b, byte(c.Target), byte(c.Result)), c.Keys)
		if c.Target == kv.CompareValue {
			b = kv.AppendBytes(b, c.Value)
		} else {
			b = appendVarint(b, c.Number)
		}
	}
	return appendOperations(appendOperations(b, q.Then), q.Else)
}

func appendOperations(b []byte, all []kv.Operation) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for i := range all {
		switch o := &all[i]; {
		case o.Range != nil:
			b = appendRange(append(b, operationRange), o.Range)
		case o.Put != nil:
			b = appendRevisionPut(append(b, operationPut), o.Put)
		case o.Delete != nil:
			b = appendKeys(append(b, operationDelete, flag(o.Delete.Previous, flagPrevious)), o.Delete.Keys)
		case o.Transaction != nil:
			b = appendRevisionTransaction(append(b, operationTransaction), o.Transaction)
		default:
			b = append(b, 0)
		}
	}
	return b
}

func appendRevisionPut(b []byte, q *kv.RevisionPut) []byte {
	b = append(b, flag(q.Previous, flagPrevious)|flag(q.KeepValue, putKeepValue)|flag(q.KeepLease, putKeepLease))
	b = kv.AppendBytes(kv.AppendBytes(b, q.Key), q.Value)
	return binary.AppendUvarint(b, uint64(q.Lease))
}

func appendChanges(b []byte, q *kv.Changes) []byte {
	b = append(b, flag(q.Previous, flagPrevious)|flag(q.Before != 0, changesBefore)|flag(q.Bounded, changesBounded)|flag(q.Piece, changesPiece))
	b = appendKeys(b, q.Keys)
	b = binary.AppendUvarint(b, uint64(q.After))
	b = binary.AppendUvarint(b, uint64(max(q.Bytes, 0)))
	b = appendDuration(b, q.Wait)
	if q.Before != 0 {
		b = appendTimestamp(b, q.Before)
	}
	return b
}

func appendLeaseRequest(b []byte, q *kv.LeaseRequest) []byte {
	switch {
	case q.Grant != nil:
		return appendDuration(binary.AppendUvarint(append(b, leaseGrant), uint64(q.Grant.ID)), q.Grant.TTL)
	case q.Revoke != 0:
		return binary.AppendUvarint(append(b, leaseRevoke), uint64(q.Revoke))
	case len(q.Renew) > 0:
		b = binary.AppendUvarint(append(b, leaseRenew), uint64(len(q.Renew)))
		for _, id := range q.Renew {
			b = binary.AppendUvarint(b, uint64(id))
		}
		return b
	case q.Look != nil:
		return binary.AppendUvarint(append(b, leaseLook, flag(q.Look.Keys, 1)), uint64(q.Look.ID))
	case q.List:
		return append(b, leaseList)
	}
	return append(b, 0)
}

func appendEndpoint(b []byte, e kv.Endpoint) []byte {
	return kv.AppendString(binary.AppendUvarint(b, uint64(e.Node)), e.URL)
}

// appendDuration appends a duration in nanoseconds. A negative duration is encoded as 0.
func appendDuration(b []byte, d time.Duration) []byte {
	return binary.AppendUvarint(b, uint64(max(d, 0)))
}

// smallRange and smallTransaction are requests with inline storage, so that decoding a range, or a
// transaction of one comparison and one put, takes a single allocation.
type smallRange struct {
	revised kv.Revised
	keys    kv.Range
}

type smallTransaction struct {
	revised     kv.Revised
	transaction kv.Transaction
	compare     [1]kv.Compare
	operation   [1]kv.Operation
	put         kv.RevisionPut
}

func decodeRevised(r *reader) *kv.Revised {
	what := r.Byte()
	if what != revisedWithID && what != revisedReceipt {
		return decodeRevisedPart(r, what)
	}
	node, slot := kv.NodeID(r.Uvarint()), r.Uvarint()
	id := kv.WriteID{Node: node, Slot: uint16(slot), Seq: r.Uint64(), Term: kv.Term(r.Uvarint())}
	q := decodeRevisedPart(r, r.Byte())
	switch {
	case slot > math.MaxUint16 || id.Seq == 0 || q == nil || !q.TakesID():
		r.fail()
		return nil
	case what == revisedReceipt:
		return &kv.Revised{Receipt: &kv.ReceiptQuery{ID: id, Write: q}}
	}
	q.ID = id
	return q
}

func decodeRevisedPart(r *reader, what byte) *kv.Revised {
	local := what&revisedLocal != 0
	switch what &^ revisedLocal {
	case revisedRange:
		q := new(smallRange)
		r.keyRange(&q.keys)
		q.revised = kv.Revised{Range: &q.keys, Local: local}
		return &q.revised
	case revisedTransaction:
		q := new(smallTransaction)
		r.transaction(&q.transaction, q, 1)
		q.revised = kv.Revised{Transaction: &q.transaction, Local: local}
		return &q.revised
	case revisedScoped:
		return decodeScoped(r, local)
	case revisedCompact:
		return &kv.Revised{Compact: &kv.Compact{Revision: r.revision()}, Local: local}
	case revisedChanges:
		flags := r.flags(flagPrevious | changesBefore | changesBounded | changesPiece)
		q := &kv.Changes{Previous: flags&flagPrevious != 0, Keys: r.keys(), After: r.revision(), Bytes: r.pageBytes(), Wait: r.duration()}
		q.Bounded, q.Piece = flags&changesBounded != 0, flags&changesPiece != 0
		if flags&changesBefore != 0 {
			q.Before = r.timestamp()
		}
		return &kv.Revised{Changes: q, Local: local}
	case revisedLease:
		return &kv.Revised{Lease: r.leaseRequest(), Local: local}
	case revisedDigest:
		return &kv.Revised{Digest: &kv.RevisionDigest{Revision: r.revision()}, Local: local}
	case revisedStable:
		return &kv.Revised{Digest: &kv.RevisionDigest{Revision: r.revision(), Stable: true}, Local: local}
	case revisedState:
		flags := r.flags(stateAnnounce | statePause | stateResume | stateGaps | stateHold)
		q := &kv.StateQuery{Pause: flags&statePause != 0, Resume: flags&stateResume != 0, Gaps: flags&stateGaps != 0, Hold: flags&stateHold != 0}
		if flags&stateAnnounce != 0 {
			e := r.endpoint()
			q.Announce = &e
		}
		return &kv.Revised{State: q, Local: local}
	case revisedImport:
		id, flags := r.Uvarint(), r.flags(importFirst|flagGaps)
		return &kv.Revised{Local: local, Import: &kv.Import{
			ID: id, First: flags&importFirst != 0, Changes: r.changes(), Leases: r.leases(), Newest: r.revision(), Compacted: r.revision(), Gaps: r.gaps(flags),
		}}
	case revisedJump:
		return &kv.Revised{Jump: &kv.Jump{To: r.revision()}, Local: local}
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
	q.KeysOnly, q.CountOnly = flags&rangeKeysOnly != 0, flags&rangeCountOnly != 0
	q.Descending, q.Uncounted = flags&rangeDescending != 0, flags&rangeUncounted != 0
	if q.Sort = kv.SortTarget(r.Byte()); q.Sort > kv.SortValue {
		r.fail()
	}
	q.Keys, q.Revision, q.Limit, q.Bytes = r.keys(), r.revision(), r.int63(), r.pageBytes()
	if flags&rangeFilters != 0 {
		q.ModMin, q.ModMax, q.CreateMin, q.CreateMax = r.revision(), r.revision(), r.revision(), r.revision()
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
	q.Previous, q.KeepValue, q.KeepLease = flags&flagPrevious != 0, flags&putKeepValue != 0, flags&putKeepLease != 0
	q.Key, q.Value, q.Lease = r.Bytes(), r.Bytes(), r.lease()
}

func (r *reader) leaseRequest() *kv.LeaseRequest {
	q := new(kv.LeaseRequest)
	switch r.Byte() {
	case leaseGrant:
		q.Grant = &kv.LeaseGrant{ID: r.lease(), TTL: r.duration()}
	case leaseRevoke:
		if q.Revoke = r.lease(); q.Revoke == 0 {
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
