package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
)

// Limits of list-append.
const (
	// listElementsMax is the length at which a list is retired and replaced by a new list.
	listElementsMax = 100
	// historyMax bounds the transactions of a run, because they all stay in memory until the end.
	historyMax = 500_000
	// listsReadMax is the number of lists per snapshot in the final read.
	listsReadMax = 100
)

// HistoryResult summarizes the history check of a list-append run.
type HistoryResult struct {
	Transactions int     `json:"transactions"` // attempts, including aborted attempts
	Committed    int     `json:"committed"`
	Aborted      int     `json:"aborted"`
	Unknown      int     `json:"unknown"`
	Lists        int     `json:"lists"`
	Unread       int     `json:"unread"` // lists that could not be read at the end
	Findings     int     `json:"findings"`
	CheckS       float64 `json:"check_s"`
}

// lists is the list-append workload. Its transactions read and append to lists, and internal/sim/check
// verifies the whole history at the end. Each run uses new, initially empty lists.
type lists struct {
	plain
	run      *run
	tx       Transactor
	jobs     []*listJob
	next     atomic.Uint64   // the number of the next list
	live     []atomic.Uint64 // the numbers of the lists in use
	element  atomic.Uint64   // the last element allocated
	recorded atomic.Int64
	full     atomic.Bool
	seen     interner
}

func newLists(r *run) (*lists, error) {
	l := &lists{run: r, live: make([]atomic.Uint64, r.options.Keys)}
	l.seen.longest = map[uint64][]check.Element{}
	for i := range l.live {
		l.live[i].Store(l.next.Add(1) - 1)
	}
	var err error
	l.tx, err = transactorOf(r.target)
	return l, err
}

func (l *lists) job(number int) job {
	j := &listJob{lists: l, number: number, rand: rand.New(rand.NewPCG(l.run.options.Seed, uint64(number)))}
	l.jobs = append(l.jobs, j)
	return j
}

// key returns the key of a list, which is unique to this run.
func (l *lists) key(list uint64) []byte { return fmt.Appendf(nil, "list/%016x/%d", l.run.id, list) }

// name returns the name of a list in the checker's findings.
func (l *lists) name(list uint64) string { return "list" + strconv.FormatUint(list, 10) }

func (l *lists) now() check.Time { return time.Since(l.run.began).Nanoseconds() }

// finish reads all lists and checks the history.
func (l *lists) finish(ctx context.Context) *AuditResult {
	var all []*check.Transaction
	for _, j := range l.jobs {
		all = append(all, j.history...)
	}
	h := &HistoryResult{Lists: int(l.next.Load())}
	for first := uint64(0); first < l.next.Load(); first += listsReadMax {
		t, err := l.readAll(ctx, first, min(first+listsReadMax, l.next.Load()))
		if err != nil { // each further read could take a whole timeout
			h.Unread = h.Lists - int(first)
			break
		}
		all = append(all, t)
	}
	began := time.Now()
	findings := check.Lists(all)
	h.CheckS = time.Since(began).Seconds()
	h.Transactions = len(all)
	h.Findings = len(findings)
	for _, t := range all {
		switch t.Result {
		case check.Done:
			h.Committed++
		case check.Refused:
			h.Aborted++
		default:
			h.Unknown++
		}
	}
	for _, f := range findings {
		l.run.bad.add(f.Check, "%s", f.Story())
	}
	if l.full.Load() {
		l.run.warn("the run ended early: its history reached the limit of %d transactions", historyMax)
	}
	l.run.history = h
	return nil
}

// readAll reads the lists [first, last) in one snapshot.
func (l *lists) readAll(ctx context.Context, first, last uint64) (*check.Transaction, error) {
	ctx, cancel := context.WithTimeout(ctx, l.run.options.OpTimeout)
	defer cancel()
	t := &check.Transaction{Name: fmt.Sprintf("the last read of %s..%s", l.name(first), l.name(last-1)), Call: l.now()}
	var keys [][]byte
	for n := first; n < last; n++ {
		keys = append(keys, l.key(n))
	}
	_, found, err := l.tx.View(ctx, keys, 0)
	if err != nil {
		return nil, err
	}
	t.Return = l.now()
	t.Result = check.Done
	for i, r := range found {
		list, err := l.seen.parse(first+uint64(i), r)
		if err != nil {
			l.run.bad.add(violationWrongValue, "%s: %v", keys[i], err)
			return nil, err
		}
		t.Micros = append(t.Micros, check.Micro{Key: l.name(first + uint64(i)), Read: list})
	}
	return t, nil
}

// interner saves memory by storing each observed list as a prefix of its longest observed version.
type interner struct {
	mu      sync.Mutex
	longest map[uint64][]check.Element
}

// parse decodes a list value: decimal elements, each followed by a space.
func (x *interner) parse(number uint64, r Record) ([]check.Element, error) {
	var list []check.Element
	e, digits := uint64(0), 0
	for _, c := range r.Value {
		switch {
		case c >= '0' && c <= '9' && digits < 19:
			e, digits = 10*e+uint64(c-'0'), digits+1
		case c == ' ' && digits > 0:
			list, e, digits = append(list, check.Element(e)), 0, 0
		default:
			return nil, fmt.Errorf("%q is not a valid list", r.Value)
		}
	}
	if digits > 0 {
		return nil, fmt.Errorf("%q is not a valid list: it is truncated", r.Value)
	}
	return x.intern(number, list), nil
}

// intern returns list, sharing memory with the longest known version if it is a prefix of that. A
// list that diverges is returned as it is, so that the checker sees the divergence.
func (x *interner) intern(number uint64, list []check.Element) []check.Element {
	x.mu.Lock()
	defer x.mu.Unlock()
	known := x.longest[number]
	for i := range min(len(known), len(list)) {
		if known[i] != list[i] {
			return list
		}
	}
	if len(list) > len(known) {
		x.longest[number] = list
		return list
	}
	return known[:len(list):len(list)]
}

// operation is one read or append in a transaction.
type operation struct {
	slot int // index into lists.live
	list uint64
	read bool
}

// listJob runs the list-append transactions of one worker.
type listJob struct {
	*lists
	number     int
	rand       *rand.Rand
	count      int // transactions so far
	operations []operation
	history    []*check.Transaction
}

func (j *listJob) operate(ctx context.Context, s *sample) {
	if j.recorded.Load() >= historyMax {
		j.full.Store(true)
		s.err = errEnough
		return
	}
	j.count++
	if j.choose() {
		s.kind = snapshot
		s.err = j.view(ctx)
		return
	}
	s.kind = transaction
	s.attempts, s.err = j.update(ctx)
}

// choose draws the operations of the next transaction and reports whether it is read-only.
func (j *listJob) choose() (reads bool) {
	reads = true
	j.operations = j.operations[:0]
	for range 1 + j.rand.IntN(j.run.options.Tx.Keys) {
		o := operation{slot: j.rand.IntN(len(j.live)), read: j.rand.Float64() < j.run.options.Tx.Reads}
		o.list = j.live[o.slot].Load()
		reads = reads && o.read
		j.operations = append(j.operations, o)
	}
	return reads
}

// begin creates the history entry for an attempt.
func (j *listJob) begin(attempt int) *check.Transaction {
	return &check.Transaction{
		Name: fmt.Sprintf("T%d.%d.%d", j.number, j.count, attempt), Call: j.now(), Return: check.Never,
	}
}

// end records the result of an attempt in the history.
func (j *listJob) end(t *check.Transaction, r check.Result) {
	t.Result = r
	if r != check.Unknown {
		t.Return = j.now()
	}
	j.history = append(j.history, t)
	j.recorded.Add(1)
}

// retire replaces a list with a new list once it has listElementsMax elements.
func (j *listJob) retire(o operation, elements int) {
	if elements >= listElementsMax && j.live[o.slot].Load() == o.list {
		j.live[o.slot].CompareAndSwap(o.list, j.next.Add(1)-1)
	}
}

// view runs a read-only transaction in one snapshot.
func (j *listJob) view(ctx context.Context) error {
	t := j.begin(1)
	keys := make([][]byte, len(j.operations))
	for i, o := range j.operations {
		keys[i] = j.key(o.list)
	}
	_, found, err := j.tx.View(ctx, keys, 0)
	if err != nil {
		return err
	}
	for i, r := range found {
		if _, err := j.took(t, j.operations[i], r); err != nil {
			return err
		}
	}
	j.end(t, check.Done)
	return nil
}

// took parses a list and records the read in t.
func (j *listJob) took(t *check.Transaction, o operation, r Record) ([]check.Element, error) {
	list, err := j.seen.parse(o.list, r)
	if err != nil {
		j.run.bad.add(violationWrongValue, "%s: %v", j.name(o.list), err)
		return nil, err
	}
	t.Micros = append(t.Micros, check.Micro{Key: j.name(o.list), Read: list})
	return list, nil
}

// update runs the operations in a transaction. An append reads the list and writes it back with one
// more element. Each attempt uses new elements, so that a read of an aborted write is detected.
func (j *listJob) update(ctx context.Context) (Attempts, error) {
	var t *check.Transaction
	var failed error // the function's error, which implies a rollback
	attempt := 0
	took, err := j.tx.Update(ctx, func(ctx context.Context, tx Tx) error {
		// The function runs again only after the previous attempt was aborted.
		if t != nil {
			j.end(t, check.Refused)
		}
		attempt++
		t = j.begin(attempt)
		failed = j.attempt(ctx, tx, t)
		return failed
	})
	switch {
	case t == nil:
	case err == nil:
		j.end(t, check.Done)
	case failed != nil || errors.Is(err, ErrConflict):
		j.end(t, check.Refused)
	default:
		j.end(t, check.Unknown)
	}
	return took, err
}

func (j *listJob) attempt(ctx context.Context, tx Tx, t *check.Transaction) error {
	for _, o := range j.operations {
		key := j.key(o.list)
		found, err := tx.GetMany(ctx, key)
		if err != nil {
			return err
		}
		list, err := j.took(t, o, found[0])
		if err != nil {
			return err
		}
		j.retire(o, len(list))
		if o.read {
			continue
		}
		e := check.Element(j.element.Add(1))
		value := append(strconv.AppendUint(append([]byte(nil), found[0].Value...), uint64(e), 10), ' ')
		tx.Put(key, value)
		t.Micros = append(t.Micros, check.Micro{Key: j.name(o.list), Append: e})
	}
	return nil
}
