package api

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// paged is a model that keeps to the bounds of requests for changes, served under a memory budget.
type paged struct {
	*model
	t       *testing.T
	server  *Server
	budget  *memory.Budget
	address string
	kv      pb.KVClient

	previous atomic.Int64 // requests for previous values
	pieces   atomic.Int64 // requests for a piece of a large revision
	polls    atomic.Int64 // requests that wait, in flight
	broken   atomic.Bool  // changes that include the key "bad" cannot be read
}

func servePaged(t *testing.T, budget int64) *paged {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &paged{model: newModel(), t: t, budget: memory.New(budget), address: l.Addr().String()}
	p.server = New(Options{Store: p, Keyspace: 9, Memory: p.budget})
	port := mux.Open(l, p.server.Protocols(), mux.Options{})
	p.server.Serve(port)
	t.Cleanup(func() {
		p.server.Close()
		_ = port.Close()
		if u := p.budget.Usage(); u.Used[memory.Standing]+u.Used[memory.Bulk] != 0 {
			t.Errorf("charges outlive the server: %+v", u)
		}
	})
	p.kv = pb.NewKVClient(p.dial())
	return p
}

func (p *paged) dial(opts ...grpc.DialOption) *grpc.ClientConn {
	c, err := grpc.NewClient("passthrough:///"+p.address, append(opts, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())...)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = c.Close() })
	return c
}

// Ask implements Store.
func (p *paged) Ask(ctx context.Context, r *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	q := r.Changes
	if q != nil && q.Previous {
		p.previous.Add(1)
	}
	if q != nil && q.Wait > 0 {
		p.polls.Add(1)
		defer p.polls.Add(-1)
	}
	response, err := p.model.Ask(ctx, r)
	if q == nil || err != nil {
		return response, err
	}
	a := response.Revisioned
	if p.broken.Load() && slices.ContainsFunc(a.Changes, func(c kv.Change) bool { return string(user(c.Key)) == "bad" }) {
		return nil, kv.Errorf(kv.Limit, "the response is too long")
	}
	if q.Piece {
		p.pieces.Add(1)
		a.Revision = q.After + 1
		a.Changes = slices.DeleteFunc(a.Changes, func(c kv.Change) bool { return c.ModRevision != a.Revision })
		for i := range a.Changes {
			a.Changes[i].Position = slices.IndexFunc(p.logAt(a.Revision), func(c kv.Change) bool { return bytes.Equal(c.Key, a.Changes[i].Key) })
		}
		slices.SortFunc(a.Changes, func(a, b kv.Change) int { return bytes.Compare(a.Key, b.Key) })
	}
	cutPage(q, a)
	return response, nil
}

func (p *paged) logAt(r kv.Revision) []kv.Change {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log[r]
}

func cutPage(q *kv.Changes, a *kv.RevisedAnswer) {
	left := q.Bytes
	if left == 0 {
		left = kv.ScanPageBytesMax
	}
	for i, c := range a.Changes {
		if left -= kv.ChangeOverheadBytes + len(c.Value); c.Previous != nil {
			left -= len(c.Previous.Value)
		}
		if left >= 0 || i == 0 {
			continue
		}
		switch first := slices.IndexFunc(a.Changes, func(o kv.Change) bool { return o.ModRevision == c.ModRevision }); {
		case q.Piece:
			a.Changes, a.Result.Resume = a.Changes[:i], c.Key
		case first > 0:
			a.Changes, a.Revision = a.Changes[:first], c.ModRevision-1
		default: // the tests keep large revisions below "big/"
			big := newSpace(9).full([]byte("big/"))
			a.Changes, a.Revision, a.Omitted = nil, c.ModRevision, &kv.Span{Start: big, End: kv.PrefixEnd(big)}
		}
		return
	}
}

// fill puts keys below "big/", one in each revision, and returns them.
func (p *paged) fill(keys, valueBytes int) (all []string) {
	for i := range keys {
		all = append(all, fmt.Sprintf("big/%03d", i))
		put(p.t, p.kv, all[i], strings.Repeat("v", valueBytes))
	}
	return all
}

// removeAll deletes keys in one revision, in the given order.
func (p *paged) removeAll(keys []string) {
	var ops []*pb.RequestOp
	for _, k := range keys {
		ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(k)}}})
	}
	if _, err := p.kv.Txn(p.t.Context(), &pb.TxnRequest{Success: ops}); err != nil {
		p.t.Fatal(err)
	}
}

func bigKeys(r *pb.WatchCreateRequest) *pb.WatchCreateRequest {
	r.Key, r.RangeEnd = []byte("big/"), []byte("big0")
	return r
}

func keysOf(a *pb.WatchResponse) (keys []string) {
	for _, e := range a.Events {
		keys = append(keys, string(e.Kv.Key))
	}
	return keys
}

var anySize = grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1 << 30))

func TestLargeRevisionIsOneMessageInOrder(t *testing.T) {
	p := servePaged(t, 256<<20)
	keys := p.fill(60, 100<<10)
	slices.Reverse(keys)
	l := listen(t, p.dial(anySize))
	l.create(bigKeys(&pb.WatchCreateRequest{PrevKv: true}))
	p.removeAll(keys)
	put(t, p.kv, "big/next", "1")
	a := l.next()
	if !slices.Equal(keysOf(a), keys) || a.Fragment || len(a.Events[59].PrevKv.GetValue()) != 100<<10 {
		t.Errorf("the revision arrives as %v", keysOf(a))
	}
	l.hear("0 big/next=1@63")
}

// TestRevisionThatNeverFits: only the watcher that needs it whole, with previous values, is canceled.
func TestRevisionThatNeverFits(t *testing.T) {
	p := servePaged(t, 24<<20)
	keys := p.fill(50, 500<<10)
	l, fragments := listen(t, p.dial(anySize)), listen(t, p.dial())
	l.create(bigKeys(&pb.WatchCreateRequest{PrevKv: true}))
	l.create(bigKeys(&pb.WatchCreateRequest{}))
	l.create(&pb.WatchCreateRequest{Key: []byte("other")})
	fragments.create(bigKeys(&pb.WatchCreateRequest{PrevKv: true, Fragment: true}))
	p.removeAll(keys)
	put(t, p.kv, "other", "1")
	var got []string
	for more := true; more; {
		a := fragments.next()
		got, more = append(got, keysOf(a)...), a.Fragment
	}
	if !slices.Equal(got, keys) {
		t.Errorf("the fragments have %v", got)
	}
	heard := map[int64]*pb.WatchResponse{}
	for range 3 {
		a := l.next()
		heard[a.WatchId] = a
	}
	if a := heard[0]; !a.GetCanceled() || !strings.Contains(a.CancelReason, "revision 52") || len(a.Events) > 0 {
		t.Errorf("the watcher of previous values gets %.200s", a)
	}
	if !slices.Equal(keysOf(heard[1]), keys) || said(heard[2]) != "2@53 other=1@53" {
		t.Errorf("the others get %v and %v", keysOf(heard[1]), heard[2])
	}
}

// A watcher that waited for memory with a piece in hand would hold that piece without a charge.
func TestPieceIsChargedBeforeItIsRead(t *testing.T) {
	p := servePaged(t, 64<<20)
	keys := p.fill(8, 100<<10)
	p.removeAll(keys)
	others, refused := p.budget.Take(t.Context(), nil, p.budget.Max()-pageBytesMax/2)
	if refused != nil {
		t.Fatal(refused)
	}
	defer others.Release()
	l := listen(t, p.dial())
	l.create(bigKeys(&pb.WatchCreateRequest{StartRevision: 10, PrevKv: true}))
	poll.Until(p.t, "the watcher waits for memory", func() bool { return p.budget.Usage().Waiting > 0 })
	if n := p.pieces.Load(); n > 0 {
		t.Errorf("%d pieces were read without memory for them", n)
	}
	others.Release()
	if got := keysOf(l.next()); !slices.Equal(got, keys) {
		t.Errorf("the revision arrives as %v", got)
	}
}

func TestPreviousValuesAreReadOnlyIfWanted(t *testing.T) {
	p := servePaged(t, 256<<20)
	l := listen(t, p.dial())
	l.create(&pb.WatchCreateRequest{Key: []byte("a")})
	put(t, p.kv, "a", "1")
	put(t, p.kv, "a", "2")
	l.hear("0 a=1@2", "0 a=2@3")
	if n := p.previous.Load(); n != 0 {
		t.Errorf("%d requests for previous values", n)
	}
	l.create(&pb.WatchCreateRequest{Key: []byte("a"), PrevKv: true, StartRevision: 3})
	l.hear("1 a=2@3(1)")
}

func TestPermanentErrorCancelsOnlyItsWatcher(t *testing.T) {
	p := servePaged(t, 256<<20)
	p.broken.Store(true)
	bad, good := listen(t, p.dial()), listen(t, p.dial())
	bad.create(&pb.WatchCreateRequest{Key: []byte("bad")})
	good.create(&pb.WatchCreateRequest{Key: []byte("good")})
	put(t, p.kv, "bad", "1")
	put(t, p.kv, "good", "1")
	good.hear("0 good=1@3")
	if a := bad.next(); !a.Canceled || !strings.Contains(a.CancelReason, "too long") {
		t.Errorf("got %q", said(a))
	}
}

// TestCatchUpFitsDefaultLimit reads 10 MB from the store, and then from the hub's memory.
func TestCatchUpFitsDefaultLimit(t *testing.T) {
	p := servePaged(t, 256<<20)
	l := listen(t, p.dial())
	for _, from := range []int64{2, 102} {
		keys := p.fill(100, 100<<10)
		id := l.create(bigKeys(&pb.WatchCreateRequest{StartRevision: from})).WatchId
		var got []string
		for len(got) < len(keys) {
			got = append(got, keysOf(l.next())...)
		}
		if !slices.Equal(got, keys) {
			t.Errorf("from revision %d: %v", from, got)
		}
		l.cancel(id)
		l.next()
	}
}

func TestMessagesEndBetweenRevisions(t *testing.T) {
	n := &notice{revision: 9}
	for _, r := range []kv.Revision{2, 3, 4, 4, 4, 5, 7} {
		n.events = append(n.events, &event{revision: r, message: make([]byte, 98), bare: 98})
	}
	var got []string
	for _, part := range n.byRevisions(250) {
		got = append(got, fmt.Sprint(len(part.events), "@", part.revision))
	}
	if want := "[2@3 3@4 2@9]"; fmt.Sprint(got) != want {
		t.Errorf("the messages are %v, want %s", got, want)
	}
}

// TestUnreadWatchesAreEvicted: clients that do not read want more memory than there is.
func TestUnreadWatchesAreEvicted(t *testing.T) {
	p := servePaged(t, 64<<20)
	others, refused := p.budget.Take(t.Context(), nil, p.budget.Max()-6<<20)
	if refused != nil {
		t.Fatal(refused)
	}
	defer others.Release()
	keys := p.fill(4, 1<<20)
	var unread []listener
	conn := p.dial(grpc.WithStaticStreamWindowSize(64 << 10))
	for range 12 {
		l := listen(t, conn)
		l.ask(bigKeys(&pb.WatchCreateRequest{StartRevision: 2}))
		unread = append(unread, l)
	}
	poll.Until(p.t, "memory is short", func() bool { return p.budget.Usage().Refused > 0 })
	l := listen(t, p.dial())
	l.create(bigKeys(&pb.WatchCreateRequest{StartRevision: 2}))
	for _, k := range keys {
		if got := keysOf(l.next()); !slices.Equal(got, []string{k}) {
			t.Fatalf("got %v, want %s", got, k)
		}
	}
	poll.Until(p.t, "the unread streams have ended", func() bool {
		streams, _, _ := p.server.hub.counts()
		return streams == 1
	})
	var err error
	for err == nil {
		_, err = unread[0].Recv()
	}
	if grpcstatus.Code(err) != codes.Unavailable {
		t.Errorf("an unread stream ends with %v", err)
	}
}

// TestSlowStreamKeepsPosition: events that the hub has dropped do not stay in a queue.
func TestSlowStreamKeepsPosition(t *testing.T) {
	p := servePaged(t, 256<<20)
	p.server.hub.recentBytesMax = 200 << 10
	l := listen(t, p.dial(grpc.WithStaticStreamWindowSize(64<<10)))
	l.create(bigKeys(&pb.WatchCreateRequest{}))
	keys := p.fill(60, 50<<10)
	l.requestProgress()
	poll.Until(p.t, "the watcher is behind", func() bool {
		_, _, behind := p.server.hub.counts()
		return behind == 1
	})
	var got []string
	for a := l.next(); a.WatchId != allWatchers; a = l.next() {
		got = append(got, keysOf(a)...)
	}
	if !slices.Equal(got, keys) {
		t.Errorf("before the progress notification: %v", got)
	}
}

// A stream's fixed charge covers neither thousands of small messages in gRPC nor a full queue.
func TestUnreadStreamHoldsFewSmallMessages(t *testing.T) {
	const window, messageBytesMin = 64 << 10, 100
	p := servePaged(t, 256<<20)
	h := p.server.hub
	h.queueBytesMax = 1 << 30
	l := listen(t, p.dial(grpc.WithStaticStreamWindowSize(window)))
	l.create(bigKeys(&pb.WatchCreateRequest{}))
	puts := 0
	poll.Until(p.t, "the watcher is behind", func() bool {
		puts++
		put(t, p.kv, "big/k", strings.Repeat("v", messageBytesMin))
		_, _, behind := h.counts()
		return behind == 1
	})
	h.mu.Lock()
	for s := range h.streams {
		if sent, most := s.steps.Load(), uint64(window/messageBytesMin+64); sent > most {
			t.Errorf("gRPC took %d messages, want at most %d", sent, most)
		}
	}
	h.mu.Unlock()
	for next := int64(2); next < int64(puts)+2; {
		for _, e := range l.next().Events {
			if e.Kv.ModRevision != next {
				t.Fatalf("got revision %d, want %d", e.Kv.ModRevision, next)
			}
			next++
		}
	}
}

// TestWaitersShareOnePoll: each costs a fixed charge and no request. One too many is refused,
// while another client can still watch.
func TestWaitersShareOnePoll(t *testing.T) {
	p := servePaged(t, 8<<20)
	conn := p.dial()
	observe := func(name int) grpc.ClientStream {
		s, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/v3electionpb.Election/Observe")
		if err != nil || s.SendMsg(&recipespb.LeaderRequest{Name: fmt.Append(nil, name)}) != nil {
			t.Fatal(err)
		}
		return s
	}
	first := observe(0)
	for i := 1; i < 50; i++ {
		observe(i)
	}
	poll.Until(p.t, "all wait on the hub", func() bool {
		p.server.hub.mu.Lock()
		defer p.server.hub.mu.Unlock()
		return len(p.server.hub.waiters) == 50
	})
	if n := p.polls.Load(); n > 1 {
		t.Errorf("%d requests wait at the store", n)
	}
	put(t, p.kv, "0/a", "elected")
	leader := &recipespb.LeaderResponse{}
	if err := first.RecvMsg(leader); err != nil || string(leader.Kv.Value) != "elected" {
		t.Errorf("the observer gets %v, %v", leader, err)
	}
	ended := make(chan error, 300)
	for i := range cap(ended) {
		s := observe(100 + i)
		go func() { ended <- s.RecvMsg(&recipespb.LeaderResponse{}) }()
	}
	if err := <-ended; grpcstatus.Code(err) != codes.Unavailable {
		t.Errorf("beyond the budget: %v", err)
	}
	other := listen(t, p.dial())
	other.create(&pb.WatchCreateRequest{Key: []byte("a")})
	put(t, p.kv, "a", "1")
	other.hear("0 a=1@3")
}
