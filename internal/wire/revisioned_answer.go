package wire

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// The flags of a response from a revisioned keyspace indicate which fields follow, in this order.
const (
	answerResult    = 1
	answerResults   = 2
	answerChanges   = 4
	answerLeases    = 8
	answerDigest    = 16
	answerState     = 32
	answerSucceeded = 64 // RevisedAnswer.Succeeded is true; no field follows
	answerOmitted   = 128
	answerFlagsAll  = answerOmitted | answerResult | answerResults | answerChanges |
		answerLeases | answerDigest | answerState | answerSucceeded
)

// The flags of a result indicate which fields follow, in this order.
const (
	resultRows        = 1
	resultCount       = 2
	resultResume      = 4
	resultTransaction = 8
	resultMore        = 16 // Result.More is true; no field follows
	resultFlagsAll    = resultRows | resultCount | resultResume | resultTransaction | resultMore
)

// The flags of a change.
const (
	changeDeleted  = 1
	changePrevious = 2 // the previous row follows
	changePosition = 4 // Change.Position is the change's last field
	changeFlagsAll = changeDeleted | changePrevious | changePosition
)

// Minimum encoded sizes, in bytes.
const (
	keyValueBytesMin   = 6
	changeBytesMin     = 3
	leaseStateBytesMin = 4
	endpointBytesMin   = 2
)

func appendRevisedAnswer(b []byte, a *kv.RevisedAnswer, long *LongResponse) []byte {
	result := len(a.Result.Rows) > 0 || a.Result.Count != 0 || a.Result.More ||
		len(a.Result.Resume) > 0 || a.Result.Transaction != nil
	b = append(b,
		flag(result, answerResult)|flag(len(a.Results) > 0, answerResults)|flag(len(a.Changes) > 0, answerChanges)|
			flag(len(a.Leases) > 0, answerLeases)|flag(a.Digest != 0, answerDigest)|
			flag(a.State != nil, answerState)|flag(a.Succeeded, answerSucceeded)|
			flag(a.Omitted != nil, answerOmitted))
	b = binary.AppendUvarint(b, uint64(a.Revision))
	b = binary.AppendUvarint(b, uint64(a.Compacted))
	if result {
		b = appendResult(b, &a.Result, long)
	}
	if len(a.Results) > 0 {
		b = appendResults(b, a.Results, long)
	}
	if len(a.Changes) > 0 {
		b = appendAllChanges(b, a.Changes, long)
	}
	if len(a.Leases) > 0 {
		b = appendLeases(b, a.Leases)
	}
	if a.Digest != 0 {
		b = binary.BigEndian.AppendUint64(b, a.Digest)
	}
	if a.State != nil {
		b = appendState(b, a.State)
	}
	if a.Omitted != nil {
		b = appendSpan(b, *a.Omitted)
	}
	return b
}

func appendResults(b []byte, all []kv.Result, long *LongResponse) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for i := range all {
		b = appendResult(b, &all[i], long)
	}
	return b
}

func appendResult(b []byte, a *kv.Result, long *LongResponse) []byte {
	b = append(b,
		flag(len(a.Rows) > 0, resultRows)|flag(a.Count != 0, resultCount)|flag(len(a.Resume) > 0, resultResume)|
			flag(a.Transaction != nil, resultTransaction)|flag(a.More, resultMore))
	if len(a.Rows) > 0 {
		b = binary.AppendUvarint(b, uint64(len(a.Rows)))
		if long == nil {
			b = Reserve(b, keyValuesBytes(a.Rows))
		}
		for i := range a.Rows {
			b = appendKeyValue(b, &a.Rows[i], long)
		}
	}
	if a.Count != 0 {
		b = binary.AppendUvarint(b, uint64(a.Count))
	}
	if len(a.Resume) > 0 {
		b = kv.AppendBytes(b, a.Resume)
	}
	if a.Transaction != nil {
		b = appendResults(append(b, flag(a.Transaction.Succeeded, 1)), a.Transaction.Results, long)
	}
	return b
}

// keyValuesBytes returns an upper bound for the encoded length of the rows.
func keyValuesBytes(all []kv.KeyValue) (n int) {
	for i := range all {
		n += len(all[i].Key) + len(all[i].Value) + 6*binary.MaxVarintLen64
	}
	return n
}

func appendKeyValue(b []byte, a *kv.KeyValue, long *LongResponse) []byte {
	b = long.appendValue(kv.AppendBytes(b, a.Key), a.Value)
	b = binary.AppendUvarint(b, uint64(a.CreateRevision))
	b = binary.AppendUvarint(b, uint64(a.ModRevision))
	b = binary.AppendUvarint(b, uint64(a.Version))
	return binary.AppendUvarint(b, uint64(a.Lease))
}

func appendChange(b []byte, a *kv.Change, long *LongResponse) []byte {
	b = append(b,
		flag(a.Deleted, changeDeleted)|flag(a.Previous != nil, changePrevious)|flag(a.Position != 0, changePosition))
	if a.Deleted {
		b = binary.AppendUvarint(kv.AppendBytes(b, a.Key), uint64(a.ModRevision))
	} else {
		b = appendKeyValue(b, &a.KeyValue, long)
	}
	if a.Previous != nil {
		b = appendKeyValue(b, a.Previous, long)
	}
	if a.Position != 0 {
		b = binary.AppendUvarint(b, uint64(a.Position))
	}
	return b
}

func appendAllChanges(b []byte, all []kv.Change, long *LongResponse) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for i := range all {
		b = appendChange(b, &all[i], long)
	}
	return b
}

func appendLeases(b []byte, all []kv.LeaseState) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for i := range all {
		b = appendLeaseState(b, &all[i])
	}
	return b
}

func appendLeaseState(b []byte, a *kv.LeaseState) []byte {
	b = appendDuration(appendDuration(binary.AppendUvarint(b, uint64(a.ID)), a.TTL), a.Left)
	b = binary.AppendUvarint(b, uint64(len(a.Keys)))
	for _, k := range a.Keys {
		b = kv.AppendBytes(b, k)
	}
	return b
}

func appendState(b []byte, a *kv.KeyspaceState) []byte {
	for _, v := range [...]uint64{
		uint64(a.Leader), uint64(a.Index), uint64(a.Bytes), uint64(a.Live), uint64(a.Keys), uint64(len(a.Endpoints)),
	} {
		b = binary.AppendUvarint(b, v)
	}
	for _, e := range a.Endpoints {
		b = appendEndpoint(b, e)
	}
	return appendGaps(append(b, flag(a.Importing, stateImporting)|flag(len(a.Gaps) > 0, flagGaps)), a.Gaps)
}

// smallAnswer is a response with inline storage for one result and one row, so that decoding the
// response to a single-key range or a put takes a single allocation.
type smallAnswer struct {
	answer kv.RevisedAnswer
	result [1]kv.Result
	row    [1]kv.KeyValue
}

func decodeRevisedAnswer(r *reader) *kv.RevisedAnswer {
	p := new(smallAnswer)
	a := &p.answer
	has := r.flags(answerFlagsAll)
	a.Succeeded = has&answerSucceeded != 0
	a.Revision = r.revision()
	a.Compacted = r.revision()
	if has&answerResult != 0 {
		a.Result = r.result(p, 1)
	}
	if has&answerResults != 0 {
		a.Results = r.results(p, 1)
	}
	if has&answerChanges != 0 {
		a.Changes = r.changes()
	}
	if has&answerLeases != 0 {
		a.Leases = r.leases()
	}
	if has&answerDigest != 0 {
		a.Digest = r.Uint64()
	}
	if has&answerState != 0 {
		a.State = r.state()
	}
	if has&answerOmitted != 0 {
		omitted := r.span()
		a.Omitted = &omitted
	}
	return a
}

func (r *reader) changes() []kv.Change {
	n := r.Count(changeBytesMin)
	if n == 0 {
		return nil
	}
	all := make([]kv.Change, 0, n)
	for range n {
		all = append(all, r.change())
	}
	return all
}

func (r *reader) leases() []kv.LeaseState {
	n := r.Count(leaseStateBytesMin)
	if n == 0 {
		return nil
	}
	all := make([]kv.LeaseState, 0, n)
	for range n {
		all = append(all, r.leaseState())
	}
	return all
}

func (r *reader) state() *kv.KeyspaceState {
	a := &kv.KeyspaceState{
		Leader: kv.NodeID(r.Uvarint()), Index: kv.LogIndex(r.Uvarint()),
		Bytes: r.int63(), Live: r.int63(), Keys: r.int63(),
	}
	for range r.Count(endpointBytesMin) {
		a.Endpoints = append(a.Endpoints, r.endpoint())
	}
	flags := r.flags(stateImporting | flagGaps)
	a.Importing = flags&stateImporting != 0
	a.Gaps = r.gaps(flags)
	return a
}

// results decodes the results of a transaction at the given nesting depth. A single result is
// stored in prealloc if that is not nil.
func (r *reader) results(prealloc *smallAnswer, depth int) []kv.Result {
	n := r.count()
	if n == 0 {
		return nil
	}
	var all []kv.Result
	if n == 1 && prealloc != nil {
		all = prealloc.result[:0]
	} else {
		all, prealloc = make([]kv.Result, 0, n), nil
	}
	for range n {
		all = append(all, r.result(prealloc, depth))
	}
	return all
}

func (r *reader) result(prealloc *smallAnswer, depth int) (a kv.Result) {
	has := r.flags(resultFlagsAll)
	a.More = has&resultMore != 0
	if has&resultRows != 0 {
		a.Rows = r.keyValues(prealloc)
	}
	if has&resultCount != 0 {
		a.Count = r.int63()
	}
	if has&resultResume != 0 {
		a.Resume = r.Bytes()
	}
	if has&resultTransaction == 0 {
		return a
	}
	if depth >= kv.TransactionDepthMax {
		r.fail()
		return a
	}
	a.Transaction = &kv.TransactionResult{Succeeded: r.flags(1) != 0, Results: r.results(nil, depth+1)}
	return a
}

func (r *reader) keyValues(prealloc *smallAnswer) []kv.KeyValue {
	n := r.Count(keyValueBytesMin)
	if n == 1 && prealloc != nil {
		prealloc.row[0] = r.keyValue()
		return prealloc.row[:]
	}
	if n == 0 {
		return nil
	}
	rows := make([]kv.KeyValue, 0, n)
	for range n {
		rows = append(rows, r.keyValue())
	}
	return rows
}

func (r *reader) keyValue() kv.KeyValue {
	return kv.KeyValue{
		Key: r.Bytes(), Value: r.Bytes(), CreateRevision: r.revision(), ModRevision: r.revision(),
		Version: r.int63(), Lease: r.lease(),
	}
}

func (r *reader) change() (a kv.Change) {
	flags := r.flags(changeFlagsAll)
	a.Deleted = flags&changeDeleted != 0
	if a.Deleted {
		a.Key = r.Bytes()
		a.ModRevision = r.revision()
	} else {
		a.KeyValue = r.keyValue()
	}
	if flags&changePrevious != 0 {
		previous := r.keyValue()
		a.Previous = &previous
	}
	if flags&changePosition != 0 {
		a.Position = int(r.int63())
	}
	return a
}

func (r *reader) leaseState() kv.LeaseState {
	a := kv.LeaseState{ID: r.lease(), TTL: r.duration(), Left: r.duration()}
	for range r.count() {
		a.Keys = append(a.Keys, r.Bytes())
	}
	return a
}
