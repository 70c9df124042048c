package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// RecordMix returns the operation mix of a single-record workload.
func (o Options) RecordMix() (m ycsb.Mix, err error) {
	if o.Mix != nil {
		m = *o.Mix
	} else {
		m, err = mixOf(o.Workload)
		m.HotRecords = ycsb.HotRecordsDefault
		m.HotRequests = ycsb.HotRequestsDefault
	}
	if o.Ordered {
		m.Order = ycsb.Ordered
	}
	return m, err
}

// mixOf returns the mix of a named workload. The put, get and scan workloads choose records
// uniformly and use ordered keys. A scan reads 100 records.
func mixOf(workload string) (ycsb.Mix, error) {
	m := ycsb.Mix{Name: workload, Request: ycsb.Uniform, Order: ycsb.Ordered, ScanMin: 100, ScanMax: 100}
	switch workload {
	case "put":
		m.Shares[ycsb.Update] = 1
		return m, nil
	case "get":
		m.Shares[ycsb.Read] = 1
		return m, nil
	case "scan":
		m.Shares[ycsb.Scan] = 1
		return m, nil
	}
	if letter, ok := strings.CutPrefix(workload, "ycsb-"); ok && slices.Contains(Workloads(), workload) {
		return ycsb.Core(letter)
	}
	return ycsb.Mix{}, noSuchWorkload(workload)
}

// recordWorkload is a mix of operations on single records.
type recordWorkload struct {
	plain
	run     *run
	mix     ycsb.Mix
	records *ycsb.Records
	source  *ycsb.Source
	marks   *marks
	tx      Transactor // nil if the target has no transactions
	jobs    []*recordJob
	skip    uint64 // added to the numbers of inserted records, so that their keys are new
}

func newRecordWorkload(r *run) (*recordWorkload, error) {
	mix, err := r.options.RecordMix()
	if err != nil {
		return nil, err
	}
	w := &recordWorkload{run: r, mix: mix, records: ycsb.NewRecords(uint64(r.options.Keys)), marks: newMarks(r)}
	w.tx, _ = as[Transactor](r.target)
	// Estimate the inserts as YCSB does, assuming one operation per record.
	expected := uint64(float64(r.options.Keys) * mix.Shares[ycsb.Insert])
	w.source, err = ycsb.NewSource(mix, w.records, expected, r.options.Seed)
	return w, err
}

func (w *recordWorkload) distribution() string { return string(w.mix.Request) }

func (w *recordWorkload) load(ctx context.Context) (*LoadResult, error) {
	return load(ctx, w.run.target, w.run.id, w.mix.Order, w.run.options)
}

// key appends the key of a record to dst.
func (w *recordWorkload) key(dst []byte, record uint64) []byte {
	return ycsb.AppendKey(dst, w.number(record), w.mix.Order)
}

// number returns the number from which the key of a record is made.
func (w *recordWorkload) number(record uint64) uint64 {
	if record >= uint64(w.run.options.Keys) {
		return record + w.skip
	}
	return record
}

func (w *recordWorkload) begin(ctx context.Context) error {
	if err := w.skipExisting(ctx); err != nil {
		return err
	}
	if s := w.mix.Shares; s[ycsb.Read]+s[ycsb.Scan]+s[ycsb.ReadModifyWrite] == 0 {
		return nil
	}
	return checkLoaded(ctx, w.run, w.run.options.Keys, w.mix.Order)
}

func (w *recordWorkload) job(number int) job {
	j := &recordJob{workload: w, stream: w.source.Stream(uint64(number)), marker: w.marks.of(number)}
	w.jobs = append(w.jobs, j)
	return j
}

// marks holds the sequence number of each worker's latest started write.
type marks struct {
	run   *run
	begun []atomic.Uint64 // by worker
	stale bool
}

func newMarks(r *run) *marks {
	return &marks{run: r, begun: make([]atomic.Uint64, r.options.Workers), stale: describe(r.target).StaleReads}
}

// of returns a new marker for a worker.
func (m *marks) of(number int) marker {
	return marker{
		ledger:    newLedger(m.run.id, uint32(number), &m.begun[number]),
		inspector: &inspector{run: m.run.id, begun: m.begun, stale: m.stale, violations: &m.run.bad},
	}
}

// marker stamps a worker's writes and checks its reads.
type marker struct {
	ledger    *ledger
	inspector *inspector
}

// written records the outcome of a write.
func (m *marker) written(record uint64, s Stamp, err error) {
	switch {
	case err == nil:
		m.ledger.ack(record, s)
	case !errors.Is(err, ErrConflict):
		m.ledger.taint(record)
	}
}

// missing records a violation for an absent key, unless reads may be stale. Workloads read only
// records that are known to exist.
func (m *marker) missing(key []byte) {
	if !m.inspector.stale {
		m.inspector.violations.add(violationMissing, "%q was written but is not found", key)
	}
}

// recordJob runs the operations of one ycsb.Stream.
type recordJob struct {
	marker
	workload *recordWorkload
	stream   *ycsb.Stream
	key, end []byte // reused; a Target must not keep them
	value    []byte
}

func (j *recordJob) operate(ctx context.Context, s *sample) {
	op := j.stream.Next()
	s.kind = kind(op.Kind)
	j.key = j.workload.key(j.key[:0], op.Record)
	j.inspector.values = Values{}
	switch op.Kind {
	case ycsb.Read:
		_, s.err = j.read(ctx, op.Record)
	case ycsb.Update:
		s.err = j.put(ctx, op.Record)
	case ycsb.Insert:
		s.err = j.put(ctx, op.Record)
		j.workload.records.Settle(op.Record, s.err == nil)
	case ycsb.Scan:
		s.err = j.scan(ctx, op)
	case ycsb.ReadModifyWrite:
		if j.workload.tx != nil {
			s.attempts, s.err = j.update(ctx, op.Record)
		} else {
			s.attempts, s.err = j.readModifyWrite(ctx, op.Record)
		}
	}
	s.values = j.inspector.values
}

// read reads and checks the job's key.
func (j *recordJob) read(ctx context.Context, record uint64) (Record, error) {
	before := j.ledger.ackedOf(record)
	r, err := j.workload.run.target.Get(ctx, j.key)
	switch {
	case errors.Is(err, ErrNotFound):
		j.missing(j.key)
		return r, err
	case err != nil:
		return r, err
	}
	if s, ok := j.inspector.value(j.key, r.Value); ok {
		j.inspector.own(j.ledger, j.key, s, before)
	}
	return r, nil
}

// stamped builds the next value for j.key in j.value, and returns its stamp.
func (j *recordJob) stamped() Stamp {
	s := j.ledger.begin()
	j.value = AppendValue(j.value[:0], j.key, s, j.workload.run.options.ValueBytes)
	j.inspector.values.Written.add(len(j.value))
	return s
}

func (j *recordJob) put(ctx context.Context, record uint64) error {
	s := j.stamped()
	err := j.workload.run.target.Put(ctx, j.key, j.value)
	j.written(record, s, err)
	return err
}

// All record keys are in this range. It keeps scans away from other data in the keyspace.
var recordsStart, recordsEnd = []byte(ycsb.KeyPrefix + "0"), kv.PrefixEnd([]byte(ycsb.KeyPrefix + "9"))

// scan reads consecutive records. With ordered keys it passes the exact end key, which some stores
// need to scan efficiently.
func (j *recordJob) scan(ctx context.Context, op ycsb.Op) error {
	end := recordsEnd
	if j.workload.mix.Order == ycsb.Ordered {
		j.end = ycsb.AppendKey(j.end[:0], j.workload.number(op.Record)+uint64(op.Length), ycsb.Ordered)
		end = j.end
	}
	found, err := j.workload.run.target.Scan(ctx, j.key, end, op.Length)
	if err != nil {
		return err
	}
	j.inspector.scan(j.key, end, op.Length, found)
	return nil
}

// update reads and writes a record in a transaction.
func (j *recordJob) update(ctx context.Context, record uint64) (Attempts, error) {
	before := j.ledger.ackedOf(record)
	var read, wrote Stamp
	known := false
	took, err := j.workload.tx.Update(ctx, func(ctx context.Context, tx Tx) error {
		j.inspector.values = Values{}
		found, err := tx.GetMany(ctx, j.key)
		if err != nil {
			return err
		}
		if found[0].Version == 0 {
			j.missing(j.key)
			return ErrNotFound
		}
		read, known = j.inspector.value(j.key, found[0].Value)
		wrote = j.stamped()
		tx.Put(j.key, j.value)
		return nil
	})
	if wrote != (Stamp{}) {
		j.written(record, wrote, err)
	}
	if err == nil && known {
		j.inspector.own(j.ledger, j.key, read, before)
	}
	return took, err
}

// readModifyWrite reads a record and updates it by compare-and-set. It retries conflicts until the
// operation times out.
func (j *recordJob) readModifyWrite(ctx context.Context, record uint64) (took Attempts, err error) {
	for {
		took.Made++
		j.inspector.values = Values{}
		r, err := j.read(ctx, record)
		if err != nil {
			return took, err
		}
		s := j.stamped()
		err = j.workload.run.target.CompareAndSet(ctx, j.key, r.Version, j.value)
		j.written(record, s, err)
		if !errors.Is(err, ErrConflict) {
			return took, err
		}
		took.Aborted++
		if ctx.Err() != nil {
			return took, ctx.Err()
		}
	}
}
