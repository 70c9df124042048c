package wire

import (
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The operation codes of a request to a revisioned keyspace.
const (
	revisionedRange       = 1
	revisionedTransaction = 2
	revisionedCompact     = 3
	revisionedChanges     = 4
	revisionedLease       = 5
	revisionedDigest      = 6
	revisionedState       = 7
	revisionedImport      = 8
	revisionedWithID      = 9  // a kv.WriteID follows, and then the write
	revisionedReceipt     = 10 // a query for a write's outcome, laid out like revisionedWithID
	revisionedScoped      = 11 // a lease scope follows, then a transaction or lease request; after any write ID
	revisionedJump        = 12
	revisionedStable      = 13 // a digest with kv.RevisionDigest.Stable

	revisionedLocal = 0x80 // kv.RevisionedRequest.Local; added to any code except 9 to 11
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

func appendRevisioned(b []byte, q *kv.RevisionedRequest) []byte {
	local := flag(q.Local, revisionedLocal)
	if q.ID != (kv.WriteID{}) {
		b = appendWriteID(append(b, revisionedWithID), q.ID)
	}
	if q.Scope != nil {
		b = appendLeaseScope(append(b, revisionedScoped), q.Scope)
	}
	switch {
	case q.Receipt != nil && q.Receipt.Write != nil:
		return appendRevisioned(appendWriteID(append(b, revisionedReceipt), q.Receipt.ID), q.Receipt.Write)
	case q.Range != nil:
		return appendRange(append(b, revisionedRange|local), q.Range)
	case q.Transaction != nil:
		return appendRevisionTransaction(append(b, revisionedTransaction|local), q.Transaction)
	case q.Compact != nil:
		return binary.AppendUvarint(append(b, revisionedCompact|local), uint64(q.Compact.Revision))
	case q.Changes != nil:
		return appendChanges(append(b, revisionedChanges|local), q.Changes)
	case q.Lease != nil:
		return appendLeaseRequest(append(b, revisionedLease|local), q.Lease)
	case q.Digest != nil && q.Digest.Stable:
		return binary.AppendUvarint(append(b, revisionedStable|local), uint64(q.Digest.Revision))
	case q.Digest != nil:
		return binary.AppendUvarint(append(b, revisionedDigest|local), uint64(q.Digest.Revision))
	case q.State != nil:
		b = append(b, revisionedState|local,
			flag(q.State.Announce != nil, stateAnnounce)|flag(q.State.Pause, statePause)|
				flag(q.State.Resume, stateResume)|flag(q.State.Gaps, stateGaps)|flag(q.State.Hold, stateHold))
		if q.State.Announce != nil {
			b = appendEndpoint(b, *q.State.Announce)
		}
		return b
	case q.Import != nil:
		return appendImport(append(b, revisionedImport|local), q.Import)
	case q.Jump != nil:
		return binary.AppendUvarint(append(b, revisionedJump|local), uint64(q.Jump.To))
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
	b = append(b,
		flag(q.Previous, flagPrevious)|flag(q.Before != 0,
			changesBefore)|flag(q.Bounded, changesBounded)|flag(q.Piece, changesPiece))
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
