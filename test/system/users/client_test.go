package users

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

func count[T any](all iter.Seq2[T, error]) (n int, err error) {
	for _, err := range all {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// drawsBesideFirstRead checks that the core's leader gives a user the timestamp that fixes a
// snapshot. A refusal would go unnoticed otherwise, since the client then reads in a slower way.
func drawsBesideFirstRead(s *scene, key string, opts ...client.Option) {
	s.cluster.Eventually(s, "a first read gets its timestamp from the core's leader", func() error {
		var trace client.Trace
		_, err := s.cluster.Client(s, opts...).In("shop").Update(s.ctx, func(ctx context.Context, tx *client.Tx) error {
			return errOf(tx.GetMany(ctx, []byte(key)))
		}, client.WithTrace(&trace))
		if !slices.ContainsFunc(trace.Spans, func(r client.RPCInfo) bool { return r.Method == "draw" && r.Timestamp != 0 }) {
			return fmt.Errorf("requests: %+v, %v", trace.Spans, err)
		}
		return err
	})
}

// userOfPrefix can use the whole client within a prefix that lies in several partitions.
func userOfPrefix(s *scene) {
	s.user("zoë", writes("shop", "orders/"), writes("hashed", "orders/"))
	login := []client.Option{client.WithCerts(s.cluster.Certs("")), client.WithToken("zoë", s.token("zoë"))}
	drawsBesideFirstRead(s, "orders/1", login...)
	user := s.cluster.Client(s, login...)
	orders := client.Prefix([]byte("orders/"))
	for _, c := range []*client.Client{user.In("shop"), user.In("hashed")} {
		s.ok(s.put(c, "orders/1"))
		s.ok(errOf(c.Update(s.ctx, func(ctx context.Context, tx *client.Tx) error {
			tx.Put([]byte("orders/2"), nil)
			tx.Add([]byte("orders/9"), 1)
			return errOf(count(tx.Scan(ctx, orders)))
		})))
		snapshot, err := user.Snapshot(s.ctx) // drawn in a keyspace without any grant
		s.ok(err)
		defer snapshot.Close()
		for i, rows := range []iter.Seq2[client.Pair, error]{
			c.Scan(s.ctx, orders), c.Scan(s.ctx, orders, client.Reverse(), client.Limit(5)), snapshot.In(c.Keyspace()).Scan(s.ctx, orders),
		} {
			if n, err := count(rows); n != 3 || err != nil {
				s.Errorf("scan %d of %s: %d rows, %v", i, c.Keyspace(), n, err)
			}
		}
		s.ok(errOf(c.Count(s.ctx, orders, client.WithBound(client.StaleBy(time.Millisecond)))))
		if err := s.put(c, "orders0"); !errors.Is(err, client.ErrDenied) {
			s.Errorf("a put beside the prefix: %v", err)
		}
	}
}

func rangeThatLeavesGrantedPrefix(s *scene) {
	user := s.user("ranger", reads("shop", "r/"), reads("hashed", "r/"))
	beyond := client.Range{Start: []byte("r/a"), End: []byte("r0\x00")}
	for _, c := range []*client.Client{user, user.In("hashed")} {
		s.denied(errOf(count(c.Scan(s.ctx, beyond))), `"ranger"`, "read", c.Keyspace())
		s.denied(errOf(c.Count(s.ctx, client.Range{Start: beyond.Start})))
		s.denied(errOf(count(c.Watch(s.ctx, beyond))))
	}
}

func everyPartOfCommitIsChecked(s *scene) {
	user := s.user("parter", writes("shop", "c/"), reads("hashed", "c/"))
	s.denied(errOf(user.Update(s.ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte("c/1"), nil)
		tx.In("hashed").Put([]byte("c/2"), nil)
		return nil
	})), `"parter"`, "write", `"hashed"`)
	key, put := []byte("c/1"), &apipb.Write_Value{}
	commit := &apipb.CommitRequest{Keyspace: new("shop"), Writes: []*apipb.Write{{Key: key, Op: put}, {Keyspace: new("hashed"), Key: key, Op: put}}}
	s.denied(errOf(apipb.NewKeysClient(s.grpc(0, "parter")).Commit(s.ctx, commit)), `"hashed"`)
	s.ok(s.absent(s.admin, "c/1"))
}

func keysThatExpire(s *scene) {
	user, other := s.user("brief", writes("shop", "e/")), s.user("neighbor", writes("shop", "f/"))
	lease, err := user.GrantLease(s.ctx, time.Hour)
	s.ok(err)
	s.ok(s.put(user, "e/timed", client.WithTTL(time.Millisecond)))
	s.ok(s.put(user, "e/leased", client.WithLease(lease)))
	s.ok(errOf(user.KeepAlive(s.ctx, lease.ID())))
	s.denied(s.put(other, "e/timed", client.WithTTL(time.Hour)), `"neighbor"`, "write", `"shop"`)
	s.denied(other.RevokeLease(s.ctx, lease.ID()))
	s.denied(errOf(other.KeepAlive(s.ctx, lease.ID())))
	if all, err := other.Leases(s.ctx); len(all) > 0 || err != nil {
		s.Errorf("another user lists %v, %v", all, err)
	}
	if !s.indexed {
		_, _, err := other.ExpiresAt(s.ctx, []byte("e/leased"))
		s.denied(err, `"neighbor"`, "read")
	} else {
		s.denied(errOf(other.In(kv.KeyspaceExpiry).Count(s.ctx, client.All())))
		for page, err := range other.Admin().Router().ExpiryEntries(s.ctx, 0) {
			if len(page) > 0 || err != nil {
				s.Errorf("another user sees the entries %v, %v", page, err)
			}
		}
	}
	s.ok(lease.Revoke(s.ctx))
	s.cluster.Eventually(s, "the keys go", func() error { return errors.Join(s.absent(user, "e/timed"), s.absent(user, "e/leased")) })
}

func locksAndGroups(s *scene) {
	members := writes(kv.KeyspaceLeases, "groups/g/")
	user := s.user("worker", members, writes(kv.KeyspaceLeases, "locks/g/"), writes(kv.KeyspaceLeases, "elections/g/"))
	g := user.Group("g")
	lock, err := g.Lock(s.ctx, time.Hour)
	s.ok(err)
	s.ok(lock.Unlock(s.ctx))
	member, err := g.Join(s.ctx, client.Member{Name: "one"}, time.Hour)
	s.ok(err)
	s.ok(errOf(g.Elect(s.ctx, member)))
	s.ok(errOf(g.Leader(s.ctx)))
	s.denied(errOf(user.Group("h").Lock(s.ctx, time.Hour)), `"worker"`, "write", "locks/h/")
	for _, err = range g.Watch(s.ctx) {
		if err == nil {
			s.ok(s.admin.Admin().Revoke(s.ctx, "worker", members))
		}
	}
	s.denied(err)
}

// oldGrantAfterRevocation: whatever is taken away is gone for an open client, for an open watch, and at every node.
func oldGrantAfterRevocation(s *scene) {
	admin := s.admin.Admin()
	for name, takeAway := range map[string]func() error{
		"grant": func() error { return admin.Revoke(s.ctx, "grant", writes("shop", "grant")) },
		"token": func() error { return admin.RevokeAllTokens(s.ctx, "token") },
		"user":  func() error { return admin.DropUser(s.ctx, "user") },
	} {
		c, token := s.user(name, writes("shop", name)), s.token(name)
		if name == "token" {
			c = s.cluster.Client(s, client.WithCerts(s.cluster.Certs("")), client.WithToken(name, token)).In("shop")
		}
		s.ok(s.put(c, name))
		var gets []func() error
		for i := range s.cluster.Nodes {
			node, ctx := apipb.NewKeysClient(s.grpc(i, "")), metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer "+token)
			gets = append(gets, func() error { return errOf(node.Get(ctx, &apipb.GetRequest{Keyspace: new("shop"), Key: []byte(name)})) })
			s.ok(gets[i]())
		}
		events, ended := client.WatchChan(s.ctx, c, client.Prefix([]byte(name)))
		<-events

		s.ok(takeAway())
		s.denied(s.put(c, name), name)
		s.ok(s.put(s.admin, name+"/later"))
		for _, get := range gets {
			s.denied(get())
		}
		for e := range events {
			if e.Kind != client.Resolved {
				s.Fatalf("without its %s a watch shows %q", name, e.Pair.Key)
			}
		}
		s.denied(ended())
	}
}

// refusedPipeLeavesNoDoubt: a write that has to open a pipe after its user is gone is denied, not ambiguous.
func refusedPipeLeavesNoDoubt(s *scene) {
	c := s.user("late", writes("default", "late")).In("default")
	s.ok(s.admin.Admin().DropUser(s.ctx, "late"))
	s.denied(s.put(c, "late"), `no user "late"`)
}
