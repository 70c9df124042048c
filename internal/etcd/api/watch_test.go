package api

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// listener is a stream of watches of a test.
type listener struct {
	t *testing.T
	pb.Watch_WatchClient
}

func listen(t *testing.T, c *grpc.ClientConn) listener {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	s, err := pb.NewWatchClient(c).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return listener{t, s}
}

func (l listener) ask(r *pb.WatchCreateRequest) {
	l.t.Helper()
	if err := l.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}); err != nil {
		l.t.Fatal(err)
	}
}

func (l listener) cancel(id int64) {
	l.t.Helper()
	if err := l.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}); err != nil {
		l.t.Fatal(err)
	}
}

func (l listener) requestProgress() {
	l.t.Helper()
	if err := l.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}); err != nil {
		l.t.Fatal(err)
	}
}

func (l listener) next() *pb.WatchResponse {
	l.t.Helper()
	a, err := l.Recv()
	if err != nil {
		l.t.Fatal(err)
	}
	return a
}

// create makes a watcher and returns the answer to that.
func (l listener) create(r *pb.WatchCreateRequest) *pb.WatchResponse {
	l.t.Helper()
	l.ask(r)
	a := l.next()
	if !a.Created {
		l.t.Fatalf("%v, want an answer to the request for a watcher", a)
	}
	return a
}

// said is an answer in short: id, revision, what it is, and the events.
func said(a *pb.WatchResponse) string {
	out := fmt.Sprintf("%d@%d", a.WatchId, a.Header.GetRevision())
	for what, is := range map[string]bool{" created": a.Created && !a.Canceled, " canceled": !a.Created && a.Canceled, " refused": a.Created && a.Canceled} {
		if is {
			out += what
		}
	}
	if a.CompactRevision != 0 {
		out += fmt.Sprint(" compacted ", a.CompactRevision)
	}
	if a.CancelReason != "" {
		out += " " + a.CancelReason
	}
	for _, e := range a.Events {
		out += " " + eventText(e)
	}
	return out
}

func eventText(e *mvccpb.Event) string {
	s := fmt.Sprintf("%s=%s@%d", e.Kv.Key, e.Kv.Value, e.Kv.ModRevision)
	if e.Type == mvccpb.Event_DELETE {
		s = fmt.Sprintf("-%s@%d", e.Kv.Key, e.Kv.ModRevision)
	}
	if e.PrevKv != nil {
		s += "(" + string(e.PrevKv.Value) + ")"
	}
	return s
}

func (l listener) expect(want ...string) {
	l.t.Helper()
	for _, w := range want {
		if got := said(l.next()); got != w {
			l.t.Errorf("heard %q, want %q", got, w)
		}
	}
}

// hear compares the next events, each with its watcher, in any messages.
func (l listener) hear(want ...string) {
	l.t.Helper()
	var got []string
	for len(got) < len(want) {
		a := l.next()
		for _, e := range a.Events {
			if e.Kv.ModRevision > a.Header.Revision {
				l.t.Errorf("%v tells of later than its revision", a)
			}
			got = append(got, fmt.Sprint(a.WatchId, " ", eventText(e)))
		}
		if len(a.Events) == 0 {
			got = append(got, said(a))
		}
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("heard %q, want %q", got, want)
	}
}

func remove(t *testing.T, c pb.KVClient, key string) {
	t.Helper()
	if _, err := c.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte(key)}); err != nil {
		t.Fatal(err)
	}
}

func TestWatchFromNow(t *testing.T) {
	_, conn := serve(t, newModel())
	c, l := pb.NewKVClient(conn), listen(t, conn)
	put(t, c, "a", "1")
	l.ask(&pb.WatchCreateRequest{Key: []byte("a")})
	l.ask(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("c"), PrevKv: true, WatchId: 7})
	l.expect("0@2 created", "7@2 created")
	put(t, c, "a", "2")
	both := []string{said(l.next()), said(l.next())}
	slices.Sort(both)
	if want := "[0@3 a=2@3 7@3 a=2@3(1)]"; fmt.Sprint(both) != want {
		t.Errorf("heard %v, want %s", both, want)
	}
	l.cancel(0)
	l.expect("0@3 canceled")
	put(t, c, "b", "3")
	remove(t, c, "a")
	l.hear("7 b=3@4", "7 -a@5(2)")
}

func TestWatchRefusals(t *testing.T) {
	_, conn := serve(t, newModel())
	l := listen(t, conn)
	l.ask(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")})
	l.ask(&pb.WatchCreateRequest{Key: []byte("b"), StartRevision: -1})
	l.ask(&pb.WatchCreateRequest{Key: []byte("b"), WatchId: 5})
	l.ask(&pb.WatchCreateRequest{Key: []byte("b"), WatchId: 5})
	l.expect("-1@1 refused mvcc: watcher range is empty", "-1@1 refused etcdserver: mvcc: required revision has been compacted",
		"5@1 created", "-1@1 refused mvcc: duplicate watch ID provided on the WatchStream")
}

// TestWatchFromThePast: nothing is left out between what was and what comes, whether somebody has watched before or not.
func TestWatchFromThePast(t *testing.T) {
	m := newModel()
	_, conn := serve(t, m)
	c := pb.NewKVClient(conn)
	for i := range 4 {
		put(t, c, "a", fmt.Sprint(i))
	}
	for range 2 {
		l := listen(t, conn)
		l.ask(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 3})
		l.expect(fmt.Sprintf("0@%d created", m.newest()))
		var got string
		for !strings.Contains(got, "a=3@5") {
			got += said(l.next())[len("0@5"):]
		}
		if !strings.HasPrefix(got, " a=1@3 a=2@4 a=3@5") {
			t.Errorf("heard %q", got)
		}
	}
	if _, err := c.Compact(t.Context(), &pb.CompactionRequest{Revision: 4}); err != nil {
		t.Fatal(err)
	}
	l := listen(t, conn)
	l.ask(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 3})
	l.expect("0@5 created", "0@5 canceled compacted 4")
	l.ask(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 4})
	l.expect("1@5 created")
	l.hear("1 a=2@4", "1 a=3@5")
}

// TestWatchFromWhatAnotherNodeCompacted: it is refused, though this node still has it in memory.
func TestWatchFromWhatAnotherNodeCompacted(t *testing.T) {
	m := newModel()
	_, conn := serve(t, m)
	_, other := serve(t, m)
	c, l := pb.NewKVClient(conn), listen(t, conn)
	l.create(&pb.WatchCreateRequest{Key: []byte("a")})
	for i := range 4 {
		put(t, c, "a", fmt.Sprint(i))
	}
	l.hear("0 a=0@2", "0 a=1@3", "0 a=2@4", "0 a=3@5")
	if _, err := pb.NewKVClient(other).Compact(t.Context(), &pb.CompactionRequest{Revision: 4}); err != nil {
		t.Fatal(err)
	}
	l.ask(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 3})
	l.expect("1@5 created", "1@5 canceled compacted 4")
	l.ask(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 4})
	l.expect("2@5 created")
	l.hear("2 a=2@4", "2 a=3@5")
}

// TestWatchFromTheFuture: what comes before is never told.
func TestWatchFromTheFuture(t *testing.T) {
	_, conn := serve(t, newModel())
	c, l := pb.NewKVClient(conn), listen(t, conn)
	l.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 4})
	for i := range 4 {
		put(t, c, "a", fmt.Sprint(i))
	}
	l.hear("0 a=2@4", "0 a=3@5")
}

func TestWatchFilters(t *testing.T) {
	_, conn := serve(t, newModel())
	c, l := pb.NewKVClient(conn), listen(t, conn)
	l.create(&pb.WatchCreateRequest{Key: []byte("a"), Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}})
	l.create(&pb.WatchCreateRequest{Key: []byte("b"), Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}})
	for _, k := range []string{"a", "b"} {
		put(t, c, k, "")
		remove(t, c, k)
	}
	l.hear("0 -a@3", "1 b=@4")
}

// TestProgress: all watchers of the stream are as far as the client has seen, and it has heard everything up to there.
func TestProgress(t *testing.T) {
	_, conn := serve(t, newModel())
	c, l := pb.NewKVClient(conn), listen(t, conn)
	l.requestProgress() // nobody watches: no answer
	l.create(&pb.WatchCreateRequest{Key: []byte("a")})
	for i := range 20 {
		put(t, c, "a", "x")
		put(t, c, "b", "x")
		l.requestProgress()
		l.hear(fmt.Sprintf("0 a=x@%d", 2*i+2))
		if a := l.next(); a.WatchId != -1 || a.Header.Revision != int64(2*i+3) || len(a.Events) > 0 {
			t.Fatalf("round %d: %v", i, a)
		}
	}
	l.create(&pb.WatchCreateRequest{Key: []byte("c"), StartRevision: 1000})
	l.requestProgress() // no answer, since one watcher is to begin later
	put(t, c, "a", "y")
	l.hear("0 a=y@42")
}

// heldPolls is a store whose responses to the hub wait until release is closed.
type heldPolls struct {
	*model
	release chan struct{}
}

func (s heldPolls) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if q.Changes != nil && q.Changes.Wait > 0 {
		select {
		case <-s.release:
		case <-ctx.Done():
		}
	}
	return s.model.Ask(ctx, q)
}

// TestProgressIsNotOlderThanAnEvent has a watcher read ahead of the hub after progress was requested.
func TestProgressIsNotOlderThanAnEvent(t *testing.T) {
	m := heldPolls{newModel(), make(chan struct{})}
	s, conn := serve(t, m)
	l := listen(t, conn)
	l.create(&pb.WatchCreateRequest{Key: []byte("other")})
	put(t, pb.NewKVClient(conn), "a", "x")
	l.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 1})
	l.hear("1 a=x@2")
	for behind := 1; behind > 0; time.Sleep(time.Millisecond) {
		_, _, behind = s.hub.counts()
	}
	s.hub.mu.Lock()
	for stream := range s.hub.streams {
		s.hub.progressWanted[stream] = 1 // as if it had asked before the put
		s.hub.sendProgress(stream)
	}
	s.hub.mu.Unlock()
	close(m.release)
	l.expect("-1@2")
}

// TestQuietWatchers: those who want it are told how far they are.
func TestQuietWatchers(t *testing.T) {
	m := newModel()
	s, conn := serve(t, m)
	s.options.ProgressEvery = 20 * time.Millisecond // the stream comes later
	l := listen(t, conn)
	l.create(&pb.WatchCreateRequest{Key: []byte("a")})
	l.create(&pb.WatchCreateRequest{Key: []byte("a"), ProgressNotify: true})
	l.expect("1@1", "1@1")
}

// TestWatchWithoutLeader: who insists on a leader is sent away, and not let in again; others wait, and miss nothing.
func TestWatchWithoutLeader(t *testing.T) {
	m := newModel()
	replica := &modelReplica{model: newModel()}
	replica.leader.Store(1)
	_, conn := serveWith(t, m, replica, 50*time.Millisecond)
	patient := listen(t, conn)
	patient.create(&pb.WatchCreateRequest{Key: []byte("a")})
	insists := metadata.AppendToOutgoingContext(t.Context(), rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	w, err := pb.NewWatchClient(conn).Watch(insists)
	if err != nil {
		t.Fatal(err)
	}
	listener{t, w}.create(&pb.WatchCreateRequest{Key: []byte("a")})
	m.trouble(kv.Errorf(kv.Unavailable, "there is no leader"))
	replica.leader.Store(0)
	for range 2 {
		if _, err := w.Recv(); fmt.Sprint(err) != rpctypes.ErrGRPCNoLeader.Error() {
			t.Errorf("without a leader: %v", err)
		}
		if w, err = pb.NewWatchClient(conn).Watch(insists); err != nil {
			t.Fatal(err)
		}
	}
	m.trouble(nil)
	put(t, pb.NewKVClient(conn), "a", "1")
	patient.hear("0 a=1@2")
}

// TestWatchersHearAll: whatever watchers ask for, however slow they are, each hears what it watches, in order and once.
func TestWatchersHearAll(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { testWatchersHearAll(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func testWatchersHearAll(t *testing.T, r *rand.Rand) {
	const changes, watchers = 400, 30
	m := newModel()
	s, conn := serve(t, m)
	s.hub.recentBytesMax, s.hub.queueBytesMax = 2000+r.IntN(20_000), 600+r.IntN(3000)
	c := pb.NewKVClient(conn)
	l := []listener{listen(t, conn), listen(t, conn)}
	asked := make([]map[int64]*pb.WatchCreateRequest, len(l))
	for i := range l {
		asked[i] = map[int64]*pb.WatchCreateRequest{}
	}
	letter := func() []byte { return []byte{'a' + byte(r.IntN(6))} }
	for n := range changes {
		if n%(changes/watchers) == 0 {
			q := &pb.WatchCreateRequest{Key: letter(), StartRevision: 1 + r.Int64N(int64(n)+20), WatchId: int64(n) + 1, PrevKv: r.IntN(2) == 0}
			if r.IntN(3) > 0 {
				q.RangeEnd = []byte{q.Key[0] + byte(1+r.IntN(3))}
			}
			i := r.IntN(len(l))
			asked[i][q.WatchId] = q
			l[i].ask(q)
		}
		if k := string(letter()); r.IntN(4) > 0 {
			put(t, c, k, strings.Repeat("v", r.IntN(60)))
		} else {
			remove(t, c, k)
		}
	}
	put(t, c, "z", "last")
	for i := range l {
		l[i].ask(&pb.WatchCreateRequest{Key: []byte("z"), StartRevision: 2, WatchId: 99_999})
		heard := map[int64][]string{}
		missing := map[int64]bool{}
		for id, q := range asked[i] {
			missing[id] = len(m.ledger(q)) > 0
		}
		for slices.Contains(values(missing), true) {
			a := l[i].next()
			for _, e := range a.Events {
				heard[a.WatchId] = append(heard[a.WatchId], eventText(e))
			}
			if q := asked[i][a.WatchId]; q != nil {
				missing[a.WatchId] = len(heard[a.WatchId]) < len(m.ledger(q))
			}
		}
		for id, q := range asked[i] {
			if want := m.ledger(q); !slices.Equal(heard[id], want) {
				t.Errorf("%v heard\n%v, want\n%v", q, heard[id], want)
			}
		}
	}
}

func values(m map[int64]bool) (out []bool) {
	for _, v := range m {
		out = append(out, v)
	}
	return out
}

// ledger is what a watcher is to hear.
func (m *model) ledger(q *pb.WatchCreateRequest) (out []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changes, _ := m.changes(&kv.Changes{Keys: newSpace(9).keys(q.Key, q.RangeEnd), After: kv.Revision(q.StartRevision) - 1, Previous: q.PrevKv})
	for i := range changes {
		e := &mvccpb.Event{}
		if err := proto.Unmarshal(newEvent(&changes[i]).message, e); err != nil {
			panic(err)
		}
		out = append(out, eventText(e))
	}
	return out
}

// TestNoticesAreMessages: what writes itself is what etcd's own code reads, and has the length that it says.
func TestNoticesAreMessages(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	number := func() int64 { return r.Int64() >> r.IntN(64) }
	row := func() kv.KeyValue {
		return kv.KeyValue{
			Key: kv.MakeKey(9, make([]byte, r.IntN(3))), Value: make([]byte, r.IntN(300)), CreateRevision: kv.Revision(number()),
			ModRevision: 1 + kv.Revision(number()), Version: number(), Lease: kv.LeaseID(-number()),
		}
	}
	message := func(x kv.KeyValue) *mvccpb.KeyValue { return appendRows(nil, []kv.KeyValue{x})[0] }
	for range 500 {
		n := &notice{cluster: r.Uint64(), member: 1, term: 7, revision: kv.Revision(number()), id: number() - 1, created: r.IntN(2) == 0, canceled: r.IntN(2) == 0, compacted: kv.Revision(number()), reason: strings.Repeat("x", r.IntN(3)), previous: r.IntN(2) == 0}
		want := &pb.WatchResponse{Header: &pb.ResponseHeader{ClusterId: n.cluster, MemberId: 1, Revision: int64(n.revision), RaftTerm: 7}, WatchId: n.id, Created: n.created, Canceled: n.canceled, CompactRevision: int64(n.compacted), CancelReason: n.reason}
		for range r.IntN(5) {
			c := kv.Change{KeyValue: row(), Deleted: r.IntN(3) == 0}
			e := &mvccpb.Event{Kv: message(c.KeyValue)}
			if c.Deleted {
				e = &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: e.Kv.Key, ModRevision: e.Kv.ModRevision}}
			}
			if r.IntN(2) == 0 {
				x := row()
				if c.Previous = &x; n.previous {
					e.PrevKv = message(x)
				}
			}
			n.events, want.Events = append(n.events, newEvent(&c)), append(want.Events, e)
		}
		var got, parts pb.WatchResponse
		if b := n.AppendTo(nil); len(b) != n.EncodedLen() || proto.Unmarshal(b, &got) != nil || !proto.Equal(&got, want) {
			t.Fatalf("%d bytes, not %d: %.200s, want %.200s", len(b), n.EncodedLen(), got.String(), want)
		}
		all := n.parts(300)
		for i, p := range all {
			if p.fragment != (i < len(all)-1) || len(p.events) > 1 && p.EncodedLen() >= 300 {
				t.Fatalf("part %d of %d has %d bytes", i, len(all), p.EncodedLen())
			}
			parts.Events = append(parts.Events, decoded(t, p).Events...)
		}
		if parts.Header = want.Header; len(parts.Events) != len(want.Events) {
			t.Fatalf("%d of %d events in %d parts", len(parts.Events), len(want.Events), len(all))
		}
	}
	var _ wire.Encoder = &notice{}
}

func decoded(t *testing.T, n *notice) *pb.WatchResponse {
	a := &pb.WatchResponse{}
	if err := proto.Unmarshal(n.AppendTo(nil), a); err != nil {
		t.Fatal(err)
	}
	return a
}
