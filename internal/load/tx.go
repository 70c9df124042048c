package load

import (
	"context"
	"math/rand/v2"

	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// txWorkload runs multi-record transactions with configurable size, contention and partition
// spread.
type txWorkload struct {
	plain
	run     *run
	tx      Transactor
	hot     int           // the records 0..hot-1 are in use
	zipfian *ycsb.Zipfian // nil for a uniform distribution
	// byPartition holds the records in use, as one sorted, non-empty list per partition. There is a
	// single list if the target is not a Partitioner, or with CrossAny.
	byPartition [][]uint32
	marks       *marks
	jobs        []*txJob
}

func newTxWorkload(r *run) (*txWorkload, error) {
	w := &txWorkload{run: r, marks: newMarks(r)}
	var err error
	if w.tx, err = transactorOf(r.target); err != nil {
		return nil, err
	}
	var zipf bool
	if w.hot, zipf, err = r.options.Tx.hot(r.options.Keys); err != nil {
		return nil, err
	}
	if zipf {
		w.zipfian = ycsb.NewZipfian(uint64(w.hot), ycsb.Theta)
	}
	return w, w.sort()
}

// sort groups the records by partition, and checks that each partition has enough of them.
func (w *txWorkload) sort() error {
	x := &w.run.options.Tx
	p, known := as[Partitioner](w.run.target)
	if !known && x.Cross != CrossAny && x.Cross > 0 {
		w.run.warn("the target has no partitions: tx-cross has no effect")
	}
	lists, number := [][]uint32{}, map[int]int{}
	var key []byte
	for n := range uint32(w.hot) {
		partition := 0
		if known && x.Cross != CrossAny {
			key = ycsb.AppendKey(key[:0], uint64(n), ycsb.Ordered)
			partition = p.Partition(key)
		}
		i, ok := number[partition]
		if !ok {
			i = len(lists)
			number[partition] = i
			lists = append(lists, nil)
		}
		lists[i] = append(lists[i], n)
	}
	if known && x.Cross > 0 && len(lists) == 1 {
		return kv.Errorf(kv.Invalid, "all %d records in use are in one partition, so no transaction can cross partitions: choose a keyspace with more partitions, or set tx-cross to 0", w.hot)
	}
	for _, l := range lists {
		if needed := (x.Keys + len(lists) - 1) / len(lists); x.Cross > 0 && len(l) < needed ||
			x.Cross >= 0 && x.Cross < 1 && len(l) < x.Keys {
			return kv.Errorf(kv.Invalid, "a partition holds only %d of the records in use, too few for transactions of %d keys: use more records", len(l), x.Keys)
		}
	}
	w.byPartition = lists
	return nil
}

func (w *txWorkload) distribution() string {
	if w.zipfian != nil {
		return string(ycsb.ZipfianPlain)
	}
	return string(ycsb.Uniform)
}

func (w *txWorkload) load(ctx context.Context) (*LoadResult, error) {
	return load(ctx, w.run.target, w.run.id, ycsb.Ordered, w.run.options)
}

func (w *txWorkload) begin(ctx context.Context) error {
	return checkLoaded(ctx, w.run, w.hot, ycsb.Ordered)
}

func (w *txWorkload) job(number int) job {
	j := &txJob{
		txWorkload: w, marker: w.marks.of(number), rand: rand.New(rand.NewPCG(w.run.options.Seed, uint64(number))),
	}
	j.order = j.rand.Perm(len(w.byPartition))
	n := w.run.options.Tx.Keys
	j.records = make([]uint64, 0, n)
	j.keys = make([][]byte, n)
	j.before = make([]uint64, n)
	j.stamps = make([]Stamp, n)
	j.read = make([]Stamp, n)
	w.jobs = append(w.jobs, j)
	return j
}

// finish reads back a sample of each worker's committed writes.
func (w *txWorkload) finish(ctx context.Context) *AuditResult {
	w.run.countRecords(ctx, uint64(w.run.options.Keys))
	if w.run.options.Tx.Reads == 1 {
		return nil
	}
	plainly := &recordWorkload{run: w.run, mix: ycsb.Mix{Order: ycsb.Ordered}}
	readers := make([]*recordJob, len(w.jobs))
	for i, j := range w.jobs {
		readers[i] = &recordJob{workload: plainly, marker: j.marker}
	}
	return readBack(ctx, readers)
}

// txJob runs the transactions of one worker. The slices from records to stamps have one element per
// key of the current transaction.
type txJob struct {
	*txWorkload
	marker
	rand    *rand.Rand
	order   []int // partition indexes, partially shuffled by choose
	records []uint64
	keys    [][]byte
	before  []uint64 // the worker's latest write that the read must see
	read    []Stamp
	stamps  []Stamp
	value   []byte
}

func (j *txJob) operate(ctx context.Context, s *sample) {
	j.choose()
	for i, n := range j.records {
		j.keys[i] = ycsb.AppendKey(j.keys[i][:0], n, ycsb.Ordered)
		j.before[i] = j.ledger.ackedOf(n)
		j.read[i] = Stamp{}
	}
	// Round randomly, so that the fraction of writes is correct on average.
	writes := int(float64(len(j.keys))*(1-j.run.options.Tx.Reads) + j.rand.Float64())
	writes = min(writes, len(j.keys))
	if writes == 0 {
		s.kind = snapshot
		s.err = j.view(ctx)
	} else {
		s.kind = transaction
		s.attempts, s.err = j.update(ctx, writes)
	}
	s.values = j.inspector.values
	for i := range j.records {
		if s.err == nil && j.read[i] != (Stamp{}) {
			j.inspector.own(j.ledger, j.keys[i], j.read[i], j.before[i])
		}
	}
}

// choose draws distinct records for the next transaction.
func (j *txJob) choose() {
	j.records = j.records[:0]
	x := &j.run.options.Tx
	switch {
	case len(j.byPartition) > 1 && j.rand.Float64() < x.Cross:
		n := min(x.Keys, len(j.order))
		// A partial Fisher-Yates shuffle picks n distinct partitions, over which the keys then go
		// in turn.
		for i := range n {
			k := i + j.rand.IntN(len(j.order)-i)
			j.order[i], j.order[k] = j.order[k], j.order[i]
		}
		for i := range x.Keys {
			j.add(j.byPartition[j.order[i%n]])
		}
	default:
		list := j.byPartition[0]
		if len(j.byPartition) > 1 { // weight each partition by its size
			at := j.rand.IntN(j.hot)
			for _, l := range j.byPartition {
				list = l
				if at < len(l) {
					break
				}
				at -= len(l)
			}
		}
		for range x.Keys {
			j.add(list)
		}
	}
}

// draw returns a number below j.hot from the configured distribution.
func (j *txJob) draw() uint64 {
	if j.zipfian != nil {
		return j.zipfian.Next(j.rand)
	}
	return j.rand.Uint64N(uint64(j.hot))
}

// add draws a record from list that has not been chosen yet, and appends it to j.records. After a
// collision it takes the next free record, and sort has checked that there is one.
func (j *txJob) add(list []uint32) {
	at := int(j.draw() % uint64(len(list)))
	for {
		n := uint64(list[at])
		taken := false
		for _, r := range j.records {
			taken = taken || r == n
		}
		if !taken {
			j.records = append(j.records, n)
			return
		}
		at = (at + 1) % len(list)
	}
}

// view reads all keys in one snapshot.
func (j *txJob) view(ctx context.Context) error {
	_, found, err := j.tx.View(ctx, j.keys, 0)
	if err != nil {
		return err
	}
	return j.check(found)
}

// check validates the records and saves their stamps in j.read.
func (j *txJob) check(found []Record) error {
	j.inspector.values = Values{}
	for i, r := range found {
		if r.Version == 0 {
			j.missing(j.keys[i])
			return ErrNotFound
		}
		j.read[i] = Stamp{}
		if s, ok := j.inspector.value(j.keys[i], r.Value); ok {
			j.read[i] = s
		}
	}
	return nil
}

// update reads all keys and writes the given number of them, starting at a random index.
func (j *txJob) update(ctx context.Context, writes int) (Attempts, error) {
	first, wrote := j.rand.IntN(len(j.keys)), false
	took, err := j.tx.Update(ctx, func(ctx context.Context, tx Tx) error {
		found, err := tx.GetMany(ctx, j.keys...)
		if err == nil {
			err = j.check(found)
		}
		if err != nil {
			return err
		}
		wrote = true
		for n := range writes {
			i := (first + n) % len(j.keys)
			j.stamps[i] = j.ledger.begin()
			j.value = AppendValue(j.value[:0], j.keys[i], j.stamps[i], j.run.options.ValueBytes)
			j.inspector.values.Written.add(len(j.value))
			tx.Put(j.keys[i], j.value)
		}
		return nil
	})
	for n := range writes {
		if i := (first + n) % len(j.keys); wrote {
			j.written(j.records[i], j.stamps[i], err)
		}
	}
	return took, err
}
