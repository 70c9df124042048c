package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/access"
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
