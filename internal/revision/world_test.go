package revision

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/partition/view"
)

const (
	testPartition kv.PartitionID = 7
	testKeyspace  kv.KeyspaceID  = 1<<31 | 1
)

// world is one replica with everything around a Partition: an engine, a log that commits and applies when it is told to, reads that wait to
// be answered.
type world struct {
	t        testing.TB
	p        *Partition
	engine   *mvcc.Engine
	machine  *machine.Machine
	desc     *kv.Descriptor
	now      kv.Instant
	observed kv.Timestamp
	term     kv.Term
	rng      *rand.Rand

	reads    []*view.Task
	inflight [][]byte // entries proposed in this term
	log      [][]byte // committed
	applied  int      // of them
	answers  map[RequestID]reply
	requests RequestID
}

type reply struct {
	answer *kv.RevisedAnswer
	err    *kv.Error
}

func newWorld(t testing.TB, opts Options) *world {
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS(), CacheBytes: 1 << 20, MemTableBytes: 4 << 20, Deterministic: true})
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, engine: e, answers: map[RequestID]reply{}, rng: rand.New(rand.NewPCG(1, 2)), now: 1}
	t.Cleanup(func() { w.must(e.Close()) })
	w.desc = &kv.Descriptor{
		Partition: testPartition, Keyspace: testKeyspace, Span: kv.Keyspace{ID: testKeyspace}.Span(), Generation: 1,
		Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}}, NextReplica: 2,
	}
	w.machine = machine.New(&mvcc.ReplicaState{Replica: 1, Applied: 1, AppliedTerm: 1, Descriptor: *w.desc})
	b := e.NewBatch()
	w.must(b.SetReplicaState(testPartition, w.machine.State()))
	w.must(b.Commit())
	w.p = New(testPartition, opts, w)
	w.lead()
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) Now() kv.Instant        { return w.now }
func (w *world) Observed() kv.Timestamp { return w.observed }
func (w *world) Rand() uint64           { return w.rng.Uint64() }
func (w *world) Propose(*Partition)     {}
func (w *world) ApplyNow(*Partition)    {}

func (w *world) Read(t *view.Task) { w.reads = append(w.reads, t) }

func (w *world) Reply(id RequestID, resp *kv.Response, err *kv.Error) {
	w.t.Helper()
	if _, twice := w.answers[id]; twice {
		w.t.Fatalf("request %d is answered twice", id)
	}
	r := reply{err: err}
	if err == nil {
		r.answer = resp.Revisioned
	}
	w.answers[id] = r
}

// lead begins a term: everything that is committed is applied.
func (w *world) lead() {
	w.term++
	w.log = append(w.log, nil)
	w.apply()
	w.p.Lead(w.term, w.desc, 0, 0)
	w.settle()
}

// depose ends the term; the first survive entries in flight are committed nevertheless.
func (w *world) depose(survive int) {
	w.p.EndLeadership(2, w.term+1)
	w.log = append(w.log, w.inflight[:survive]...)
	w.inflight, w.reads = nil, nil
}

// read executes the i-th read that waits.
func (w *world) read(i int) {
	t := w.reads[i]
	w.reads = append(w.reads[:i:i], w.reads[i+1:]...)
	res, ok := t.ExecuteCached(w.engine.Newest())
	if !ok {
		r, err := w.engine.NewReader()
		w.must(err)
		res = t.Execute(r)
		r.Close()
	}
	if t.Serve {
		w.Reply(t.Request, res.Response, res.Err)
	} else {
		w.p.ReadDone(t, res)
	}
}

func (w *world) take() {
	if data := w.p.TakeProposal(1 << 20); data != nil {
		w.inflight = append(w.inflight, data)
	}
}

func (w *world) commit() {
	w.log = append(w.log, w.inflight[0])
	w.inflight = w.inflight[1:]
	w.p.Committed(w.term, w.index(len(w.log)))
}

// index is that of the n-th entry of the log.
func (w *world) index(n int) kv.LogIndex { return kv.LogIndex(1 + n) }

// apply brings everything that is committed into the engine.
func (w *world) apply() {
	if w.applied == len(w.log) {
		return
	}
	b := w.engine.NewBatch()
	for w.applied < len(w.log) {
		w.applied++
		_, err := w.machine.Apply(w.index(w.applied), w.term, w.log[w.applied-1], b)
		w.must(err)
	}
	w.must(w.machine.Finish(b))
	w.must(b.Commit())
	w.p.Applied(w.index(w.applied), 0, 0)
}

// settle does all that is under way.
func (w *world) settle() {
	for {
		w.take()
		switch {
		case len(w.reads) > 0:
			w.read(0)
		case len(w.inflight) > 0:
			w.commit()
		case w.applied < len(w.log):
			w.apply()
		default:
			return
		}
	}
}

// step does one thing that is under way, at random.
func (w *world) step() {
	switch w.rng.IntN(4) {
	case 0:
		w.take()
	case 1:
		if len(w.reads) > 0 {
			w.read(w.rng.IntN(len(w.reads)))
		}
	case 2:
		if len(w.inflight) > 0 {
			w.commit()
		}
	case 3:
		w.apply()
	}
}

// ask admits a request.
func (w *world) ask(q *kv.RevisionedRequest) RequestID {
	w.requests++
	w.p.Request(w.requests, &kv.Request{Partition: testPartition, Revisioned: q}, nil)
	return w.requests
}

// do brings a request to its end.
func (w *world) do(q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	w.t.Helper()
	id := w.ask(q)
	w.settle()
	r, ok := w.answers[id]
	if !ok {
		w.t.Fatalf("no answer to %+v", q)
	}
	return r.answer, r.err
}

// ok is do for a request that must succeed.
func (w *world) ok(q *kv.RevisionedRequest) *kv.RevisedAnswer {
	w.t.Helper()
	a, err := w.do(q)
	if err != nil {
		w.t.Fatalf("%+v: %v", q, err)
	}
	return a
}

// pass lets time pass in ticks.
func (w *world) pass(d time.Duration) {
	const tick = 100 * time.Millisecond
	for ; d > 0; d -= tick {
		w.now = w.now.Add(tick)
		w.p.Tick()
		w.settle()
	}
}

func key(s string) kv.Key { return kv.MakeKey(testKeyspace, []byte(s)) }

func one(s string) kv.Keys { return kv.Keys{Key: key(s)} }

func prefix(s string) kv.Keys {
	k := key(s)
	return kv.Keys{Key: k, End: kv.PrefixEnd(k)}
}

func put(k, v string) kv.Operation {
	return kv.Operation{Put: &kv.RevisionPut{Key: key(k), Value: []byte(v)}}
}

func then(o ...kv.Operation) *kv.RevisionedRequest {
	return &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: o}}
}

// text says rows in a line.
func text(rows []kv.KeyValue) (s string) {
	for _, x := range rows {
		s += fmt.Sprintf("%s=%s@%d/%d#%d", x.Key[kv.KeyspacePrefixBytes:], x.Value, x.CreateRevision, x.ModRevision, x.Version)
		if x.Lease != 0 {
			s += fmt.Sprintf("~%d", x.Lease)
		}
		s += " "
	}
	return s
}

func (w *world) FollowersAhead(*Partition) bool { return false }
