package partition

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/partition/view"
)

// world is the environment of one Partition: an engine, a log that commits and applies entries on
// command, and queues of timestamp requests and reads. Its trace lists the effects in order.
type world struct {
	t       testing.TB
	p       *Partition
	machine *machine.Machine
	engine  *mvcc.Engine
	desc    *kv.Descriptor

	now      kv.Instant
	observed kv.Timestamp
	farthest time.Duration
	trace    []string

	draws    []uint64 // tokens of the timestamp requests in flight
	reads    []*view.Task
	calls    []worldCall // calls to other partitions in flight
	inflight [][]byte    // entries proposed in this term
	log      []logEntry
	applied  int // number of applied entries of log
	term     kv.Term
	// validating lets commits validate reads without locks. Otherwise they lock them, as after a
	// validation has timed out.
	validating bool
	slowly     bool             // a new leader does not load its locks at once
	ledHere    []kv.PartitionID // other partitions that this node leads

	onReply func(id RequestID, resp *kv.Response, err *kv.Error)
}

type worldCall struct {
	token uint64
	req   *kv.Request
}

type logEntry struct {
	term kv.Term
	data []byte
}

const testPartition kv.PartitionID = 7

func newEngine(t testing.TB) *mvcc.Engine {
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS(), CacheBytes: 1 << 20, MemTableBytes: 4 << 20, Deterministic: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

func newWorld(t testing.TB, opts Options) *world {
	return newWorldOn(t, newEngine(t), kv.Span{Start: kv.Key("a"), End: kv.Key("z")}, opts)
}

// newWorldOn returns a world with an empty partition for the given span.
func newWorldOn(t testing.TB, e *mvcc.Engine, span kv.Span, opts Options) *world {
	w := &world{t: t, engine: e}
	w.desc = &kv.Descriptor{
		Partition: testPartition, Keyspace: 1, Span: span, Generation: 1,
		Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}}, NextReplica: 2,
	}
	w.machine = machine.New(&mvcc.ReplicaState{Replica: 1, Applied: 1, AppliedTerm: 1, Descriptor: *w.desc})
	b := e.NewBatch()
	w.must(b.SetReplicaState(testPartition, w.machine.State()))
	w.must(b.Commit())
	w.p = New(testPartition, opts, w)
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) say(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

// flush returns the trace since the last flush.
func (w *world) flush() string {
	s := strings.Join(w.trace, "\n")
	w.trace = nil
	if s == "" {
		return "-\n"
	}
	return s + "\n"
}

// ---- Sink

func (w *world) RequestTimestamp(_ *Partition, token uint64) {
	w.draws = append(w.draws, token)
	w.say("draw #%d", token)
}

func (w *world) Call(_ *Partition, token uint64, to kv.PartitionID, req *kv.Request) {
	w.calls = append(w.calls, worldCall{token, req})
	w.say("call #%d to p%d: %s", token, to, describeCall(req))
}

func (w *world) Read(t *view.Task) {
	if t.Restore != nil && !w.slowly {
		w.p.ReadDone(t, w.execute(t))
		return
	}
	w.reads = append(w.reads, t)
	w.say("read %s", describe(t))
}

func (w *world) Reply(id RequestID, resp *kv.Response, err *kv.Error) {
	w.say("r%d: %s", id, answer(resp, err))
	if w.onReply != nil {
		w.onReply(id, resp, err)
	}
}

func (w *world) Closed(_ *Partition, t kv.Timestamp) { w.say("closed at %s", stamp(t)) }

func (w *world) Leads(p kv.PartitionID) bool { return slices.Contains(w.ledHere, p) }

func (w *world) Farthest() time.Duration { return w.farthest }

func (w *world) Propose(*Partition)     { w.say("propose") }
func (w *world) ApplyNow(*Partition)    { w.say("hasten") }
func (w *world) Now() kv.Instant        { return w.now }
func (w *world) Observed() kv.Timestamp { return w.observed }

// ---- events

// lead begins a term, after applying the whole log and the term's first entry.
func (w *world) lead(term kv.Term) {
	w.term = term
	w.log = append(w.log, logEntry{term: term})
	w.applyTo(len(w.log))
	st := w.machine.State()
	w.p.Lead(term, w.desc, st.GC, st.Horizon)
	if ds, ok := w.p.lead.distributed.(*distributed); ok && !w.validating {
		ds.coordinator.lockUntil = math.MaxInt64
	}
}

// depose ends the term; the first survive entries in flight are committed nevertheless.
func (w *world) depose(survive int) {
	w.p.EndLeadership(2, w.term+1)
	for _, data := range w.inflight[:survive] {
		w.log = append(w.log, logEntry{w.term, data})
	}
	w.inflight = nil
}

// setClock sets the node's lower bound on cluster time.
func (w *world) setClock(now kv.Timestamp) {
	w.p.opts.Expiries.Clock = &view.Clock{Time: &kv.ClusterTime{}, Now: now}
}

func (w *world) drawn(token uint64, ts kv.Timestamp) {
	w.observed = max(w.observed, ts)
	for i, x := range w.draws {
		if x == token {
			w.draws = append(w.draws[:i:i], w.draws[i+1:]...)
			break
		}
	}
	w.p.DeliverTimestamp(token, ts)
}

func (w *world) take(maxBytes int) []byte {
	data := w.p.TakeProposal(maxBytes)
	if data != nil {
		w.inflight = append(w.inflight, data)
	}
	return data
}

func (w *world) takeAll() {
	for w.take(1<<20) != nil {
	}
}

// commit commits the oldest entry in flight.
func (w *world) commit() {
	data := w.inflight[0]
	w.inflight = w.inflight[1:]
	w.log = append(w.log, logEntry{w.term, data})
	if !w.p.Committed(w.term, w.lastIndex()) {
		w.say("in no hurry to be applied")
	}
}

// The first entry of the log has index 2: the state begins at 1.
func (w *world) lastIndex() kv.LogIndex { return kv.LogIndex(1 + len(w.log)) }

func (w *world) applyTo(n int) {
	if n == w.applied {
		return
	}
	b := w.engine.NewBatch()
	for ; w.applied < n; w.applied++ {
		e := w.log[w.applied]
		res, err := w.machine.Apply(kv.LogIndex(2+w.applied), e.term, e.data, b)
		if err != nil {
			panic(err) // this fails the history, which is how some planted bugs are detected
		}
		for _, id := range res.Digests {
			w.say("digest %d at %d", id, res.Index)
		}
		if res.Descriptor != nil {
			w.desc = res.Descriptor
			w.p.SetDescriptor(w.desc)
		}
	}
	w.must(w.machine.Finish(b))
	w.must(b.Commit())
	st := w.machine.State()
	w.p.Applied(st.Applied, st.GC, st.Horizon)
}

// execute runs a task on the engine's current state.
func (w *world) execute(t *view.Task) *view.Result {
	r, err := w.engine.NewReader()
	w.must(err)
	defer r.Close()
	here, ok := t.ExecuteCached(w.engine.Newest())
	res := t.Execute(r)
	if ok && !reflect.DeepEqual(here, res) {
		w.t.Errorf("the version cache returned %+v, but the engine %+v", here, res)
	}
	return res
}

func (w *world) takeRead(i int) *view.Task {
	t := w.reads[i]
	w.reads = append(w.reads[:i:i], w.reads[i+1:]...)
	return t
}

// finish delivers a result; the lease holds if the task's term is still that of the leader.
func (w *world) finish(t *view.Task, res *view.Result) {
	if !t.Serve || len(res.Due) > 0 {
		w.p.ReadDone(t, res)
		return
	}
	if term, leads := w.p.Leading(); !leads || term != t.Term {
		w.Reply(t.Request, nil, kv.Errorf(kv.NotLeader, "the lease is gone"))
		return
	}
	w.Reply(t.Request, res.Response, res.Err)
}

// quiesce completes timestamp requests, reads and entries until none is left.
func (w *world) quiesce() {
	for {
		switch {
		case len(w.draws) > 0:
			w.drawn(w.draws[0], w.observed+1)
		case len(w.reads) > 0:
			t := w.takeRead(0)
			w.finish(t, w.execute(t))
		default:
			w.takeAll()
			if len(w.inflight) == 0 {
				w.applyTo(len(w.log))
				if l := w.p.lead; l != nil && l.proposals.Deferred() > 0 {
					l.proposals.FlushDeferred()
					continue
				}
				if len(w.draws)+len(w.reads) == 0 {
					return
				}
				continue
			}
			w.commit()
		}
	}
}
