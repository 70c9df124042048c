package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// recorded is a transport that keeps the last batch that was sent.
type recorded struct {
	oneBatch
	sent []byte
}

func (r *recorded) Send(batch []byte) error {
	r.sent = batch
	return nil
}

// TestWaitingReadAfterRevocation: a read that was let in is refused, whether its answer comes or not.
func TestWaitingReadAfterRevocation(t *testing.T) {
	q := readOf("k")
	shop := []kv.Keyspace{{ID: q.Read.Keys[0].Keyspace(), Name: "shop"}}
	for _, answered := range []bool{true, false} {
		g, b := access.NewGuard(false), &fake{taken: make(chan *kv.Submission, 1), canceled: make(chan *kv.Submission, 1)}
		g.SetPolicy(&kv.Policy{Keyspaces: shop, Users: []kv.User{{Name: "app", Grants: []kv.Grant{{Verb: kv.VerbRead, Keyspace: shop[0].ID}}}}})
		over := &recorded{oneBatch: oneBatch{wire.AppendRequest(wire.AppendHead(nil, 0), 1, time.Hour, q)}}
		caller := g.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", "")
		s := newStream(&Server{port: portOf(&fake{}), backend: b, guard: g}, over, streamOrigin{caller: caller})
		if err := s.receive(meter{s, t.Context()}); err != nil {
			t.Fatal(err)
		}
		waiting := within(t, b.taken)
		g.SetPolicy(&kv.Policy{Keyspaces: shop, Users: []kv.User{{Name: "app"}}})
		if answered {
			waiting.Caller.Answer(&kv.Response{Rows: []kv.Row{{Value: []byte("written later")}}}, nil)
		} else {
			s.expire(time.Now(), caller.Rights())
			within(t, b.canceled)
		}
		_, _ = s.flush(nil)
		batch, _ := wire.OpenBatch(over.sent)
		if f, _ := batch.Next(); f.Type != wire.FrameError || wire.DecodeError(f.Body).Kind != kv.Denied {
			t.Errorf("answered %v: the client gets %q", answered, f.Body)
		}
	}
}

// TestStreamOfDroppedUserEnds: it must not keep the place of a client.
func TestStreamOfDroppedUserEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := access.NewGuard(false)
		g.SetPolicy(&kv.Policy{})
		s := newStream(&Server{port: portOf(&fake{}), backend: &fake{}}, &oneBatch{}, streamOrigin{caller: g.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", "")})
		ctx, cancel := context.WithTimeout(t.Context(), 2*unauthenticatedTimeout)
		defer cancel()
		if err := s.send(nil, ctx.Done()); err.Kind != kv.Denied {
			t.Errorf("it ends with %v", err)
		}
	})
}

// mapped is a backend that tells a map.
type mapped struct {
	*fake
	topology kv.Topology
}

func (m *mapped) Admin(context.Context, *kv.AdminRequest) (*kv.AdminResponse, error) {
	return &kv.AdminResponse{Topology: &m.topology}, nil
}

// TestPrepareAheadNeedsAnAnchorThatCanAnswer: a user cannot leave locks whose fate nobody knows.
func TestPrepareAheadNeedsAnAnchorThatCanAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shop := kv.Keyspace{ID: 1, Name: "shop", Scheme: kv.SchemeRange}
		anchor, middle := kv.MakeKey(shop.ID, []byte("z")), kv.MakeKey(shop.ID, []byte("m"))
		b := &mapped{&fake{}, kv.Topology{Keyspaces: []kv.Keyspace{shop}}}
		for i, span := range []kv.Span{{Start: shop.Span().Start, End: middle}, {Start: middle, End: shop.Span().End}} {
			d := &kv.Descriptor{Partition: kv.PartitionID(2 + i), Keyspace: shop.ID, Span: span, Generation: 1}
			b.topology.Partitions = append(b.topology.Partitions, kv.PartitionInfo{Descriptor: d, Leader: 1, Term: 5})
		}
		s := &Server{port: portOf(&fake{}), guard: access.NewGuard(false), router: router.New(router.Config{Local: b})}
		defer s.router.Close()
		s.guard.SetPolicy(&kv.Policy{Keyspaces: []kv.Keyspace{shop}, Users: []kv.User{{Name: "app", Grants: []kv.Grant{{Verb: kv.VerbWrite, Keyspace: shop.ID}}}}})
		rights := s.guard.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", "").Rights()
		for _, x := range []struct {
			about     string
			partition kv.PartitionID
			term      kv.Term
			taken     bool
		}{
			{"before the node has a map", 3, 5, false},
			{"the true anchor", 3, 5, true},
			{"a term that has ended", 3, 4, true},
			{"a term that has not begun", 3, 6, false},
			{"a partition without the key", 2, 5, false},
			{"no partition", 9, 5, false},
		} {
			q := &kv.Prepare{Ahead: true, Attempt: kv.Attempt{ID: kv.TxID{1}, Partition: x.partition, Term: x.term, Anchor: anchor}}
			if _, err := s.permit(rights, &kv.Request{Partition: 2, Prepare: q}); (err == nil) != x.taken || err != nil && err.Kind != kv.Unavailable {
				t.Errorf("%s: %v", x.about, err)
			}
			synctest.Wait() // for the map
		}
	})
}

// Without a commit, a user can lock only what it may write.
func TestEarlyPrepareLocksOnlyWritableKeys(t *testing.T) {
	shop, guard := kv.Keyspace{ID: 1, Name: "shop", Scheme: kv.SchemeRange}, access.NewGuard(false)
	grants := []kv.Grant{{Verb: kv.VerbRead, Keyspace: shop.ID}, {Verb: kv.VerbWrite, Keyspace: shop.ID, Prefix: []byte("own")}}
	guard.SetPolicy(&kv.Policy{Keyspaces: []kv.Keyspace{shop}, Users: []kv.User{{Name: "app", Grants: grants}}})
	rights := guard.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", "").Rights()
	own, other := shop.FullKey([]byte("own")), shop.FullKey([]byte("other"))
	writes := []kv.Write{{Kind: kv.WritePut, Key: own}}
	if !locksEarly(rights, &kv.Prepare{Reads: []kv.ReadMark{{Key: own}}, Writes: writes}) {
		t.Error("a Prepare of the user's own key is declined")
	}
	for _, q := range []kv.Prepare{
		{Reads: []kv.ReadMark{{Key: other}}, Writes: writes},
		{Spans: []kv.Span{{Start: other, End: other.Next()}}},
		{Reads: []kv.ReadMark{{Key: own}}},
	} {
		q.Ahead, q.Anchor = true, own
		if _, err := (&Server{guard: guard}).permit(rights, &kv.Request{Prepare: &q}); err == nil || err.Kind != kv.Unavailable {
			t.Errorf("%+v: %v", q, err)
		}
	}
}
