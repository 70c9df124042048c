package revision

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
)

// restore loads the initial state of a term from the keyspace's metadata rows.
type restore struct{ keyspace kv.KeyspaceID }

// restored is the state that restore loaded.
type restored struct {
	newest, compacted kv.Revision
	floor             kv.Revision
	gaps              kv.RevisionGaps
	leases            []*lease // sorted by ID
	indexed           leases
	endpoints         []kv.Endpoint
	importing         bool
	importID          uint64
	threshold         kv.Timestamp
	writers           map[kv.NodeID]*writer
}

// LeaseRows returns the span of the rows that hold a keyspace's leases and their attached keys. The
// two row kinds are adjacent.
func LeaseRows(k kv.KeyspaceID) kv.Span {
	return kv.Span{Start: rowKey(k, rowLeaseKey), End: rowKey(k, rowLease+1)}
}

// firstRevision is the revision of an empty keyspace.
const firstRevision kv.Revision = 1

// Length classifies the load as long-running, with other requests waiting for it.
func (x *restore) Length() view.Length { return view.Long }

// ExecuteCached returns false, because metadata rows are not in the version cache.
func (x *restore) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

// Execute decodes all metadata rows of the keyspace, and returns a *restored in Result.Found.
func (x *restore) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	found := &restored{newest: firstRevision, writers: map[kv.NodeID]*writer{}}
	var err error
	if found.threshold, _, _, err = r.Retained(t.Partition); err != nil {
		return view.Failed(err)
	}
	revision, observed := command.RevisionRow(x.keyspace), command.ObservedRow(x.keyspace)
	keys := map[kv.LeaseID]map[string]struct{}{}
	err = r.Rows(kv.Keyspace{ID: x.keyspace}.Span(), func(k kv.Key, v []byte) error {
		if len(k) == kv.KeyspacePrefixBytes {
			return kv.Errorf(kv.Corruption,
				"a row of keyspace %d is damaged: its key ends before the byte that gives its kind; replace this replica", x.keyspace)
		}
		id := codec.NewReader(k[kv.KeyspacePrefixBytes+1:])
		value := codec.NewReader(v)
		switch k[kv.KeyspacePrefixBytes] {
		case revision[kv.KeyspacePrefixBytes]:
			found.newest = kv.Revision(value.Uint64())
		case observed[kv.KeyspacePrefixBytes]: // used only by the state machine
		case rowCompacted:
			found.compacted = kv.Revision(value.Uint64())
		case rowFloor:
			found.floor = kv.Revision(value.Uint64())
		case rowGaps:
			found.gaps = readGaps(&value)
		case rowLease:
			l := &lease{id: kv.LeaseID(id.Uint64()), ttl: time.Duration(value.Uvarint()) * time.Millisecond}
			l.imported = bytes.Equal(value.Rest(), []byte{leaseImported})
			l.keys = keys[l.id] // already loaded: the rows of attached keys sort before lease rows
			found.leases = append(found.leases, l)
		case rowLeaseKey:
			l := kv.LeaseID(id.Uint64())
			if keys[l] == nil {
				keys[l] = map[string]struct{}{}
			}
			keys[l][string(k[:kv.KeyspacePrefixBytes])+string(id.Rest())] = struct{}{}
		case rowEndpoint:
			found.endpoints = append(found.endpoints, kv.Endpoint{
				Node: kv.NodeID(id.Uint64()),
				URL:  string(value.Rest()),
			})
		case rowImport:
			found.importing = true
			found.importID = value.Uint64()
		case rowReceipt:
			x := writerOf(found.writers, kv.NodeID(id.Uint64())).slot(uint16(id.Uvarint()))
			x.receipt = readReceipt(&value)
			x.closed = x.receipt.seq
		case rowDiscarded:
			w := writerOf(found.writers, kv.NodeID(id.Uint64()))
			w.discarded = value.Uint64()
			w.closed = w.discarded
		default:
			return kv.Newer("row %x of a revisioned keyspace has an unknown kind", []byte(k))
		}
		if id.Failed() || value.Failed() {
			return kv.Errorf(kv.Corruption, "row %x of a revisioned keyspace is damaged; replace this replica",
				[]byte(k))
		}
		return nil
	})
	if err != nil {
		return view.Failed(err)
	}
	found.indexLeases()
	return &view.Result{Found: found}
}

// admitState responds with the state of the keyspace. The query can also pause writes, hold off
// automatic compaction, or register the URL of a node's etcd port.
func (l *leader) admitState(id RequestID, q *kv.StateQuery) {
	if q.Pause || q.Resume {
		l.sequencer.pause(id, q.Pause)
		return
	}
	if q.Hold {
		l.partition.auto.hold(l.partition.sink.Now())
	}
	if e := q.Announce; e != nil {
		i := slices.IndexFunc(l.endpoints, func(x kv.Endpoint) bool { return x.Node == e.Node })
		if i < 0 || l.endpoints[i].URL != e.URL {
			l.endpoints = slices.DeleteFunc(slices.Clone(l.endpoints),
				func(x kv.Endpoint) bool { return x.Node == e.Node })
			l.endpoints = append(l.endpoints, *e)
			slices.SortFunc(l.endpoints, func(a, b kv.Endpoint) int { return cmp.Compare(a.Node, b.Node) })
			row := command.Row{Key: endpointRow(l.desc.Keyspace, e.Node), Value: []byte(e.URL)}
			w := l.leases.wait(id, true)
			l.sequencer.propose(&entry{leader: l, rows: []command.Row{row}, ticket: &w.ticket, answer: l.state()})
			return
		}
	}
	a := l.state()
	if q.Gaps {
		a.State.Gaps = l.history.gaps.Between(a.Compacted, a.Revision)
	}
	l.look(id, &stateLook{answer: a})
}

func (l *leader) state() *kv.RevisedAnswer {
	s := &kv.KeyspaceState{
		Leader:    l.partition.opts.Node,
		Index:     l.index,
		Endpoints: l.endpoints,
		Importing: l.imports.inProgress,
	}
	return &kv.RevisedAnswer{Revision: l.history.committed, Compacted: l.history.compacted, State: s}
}

// stateLook adds the replica's key count and sizes to a state response.
type stateLook struct{ answer *kv.RevisedAnswer }

// Length returns Short, because only the replica's state record is read.
func (x *stateLook) Length() view.Length { return view.Short }

// ExecuteCached returns false, because the counters are read from the engine.
func (x *stateLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

// Execute reads the replica's counters and returns the completed response.
func (x *stateLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	s, ok, err := r.ReplicaState(t.Partition)
	switch {
	case err != nil:
		return view.Failed(err)
	case !ok:
		return view.Failed(replicaRemoved(t.Partition))
	}
	x.answer.State.Keys = s.Counters.Keys
	x.answer.State.Live = s.Counters.Bytes
	x.answer.State.Bytes = s.Counters.Bytes
	return &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: x.answer}}
}
