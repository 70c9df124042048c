package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/kvd-db/kvd/client"
)

// This example guards a key with a lock and its fencing token.
func ExampleGroup_Lock() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	lock, err := c.Group("nightly").Lock(ctx, 10*time.Second)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer lock.Unlock(ctx)
	_, err = c.Update(lock.Context(), func(ctx context.Context, tx *client.Tx) error {
		if err := tx.Fence(ctx, []byte("nightly/fence"), lock.Token); err != nil {
			return err // another process now holds the lock
		}
		tx.Put([]byte("nightly/last-run"), []byte("2026-12-22"))
		return nil
	})
	fmt.Println(err)
	// Output: <nil>
}

func ExampleGroup_Elect() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	g := c.Group("schedulers")
	me, err := g.Join(ctx, client.Member{Name: "host-1", Data: []byte("host-1:8080")}, 10*time.Second)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer me.Leave(ctx)
	lead, err := g.Elect(ctx, me) // blocks until this member is the leader
	if err != nil {
		fmt.Println(err)
		return
	}
	leader, err := g.Leader(ctx)
	fmt.Println(string(leader.Data), leader.Epoch == lead.Token, err)
	// Output: host-1:8080 true <nil>
}

func ExampleGroup_Watch() {
	c, stop := connect()
	defer stop()
	g := c.Group("workers")
	w1, err := g.Join(context.Background(), client.Member{Name: "w1"}, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	for members, err := range g.Watch(context.Background()) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(len(members), "at work")
		if len(members) == 0 {
			break
		}
		w1.Leave(context.Background())
	}
	// Output:
	// 1 at work
	// 0 at work
}

// Other processes can read a member's data. The epoch distinguishes successive members with the
// same name.
func ExampleMember() {
	c, stop := connect()
	defer stop()
	ctx, g := context.Background(), c.Group("caches")
	first, err := g.Join(ctx, client.Member{Name: "cache-1", Data: []byte("10.0.0.1:9000")}, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	second, err := g.Join(ctx, client.Member{Name: "cache-1", Data: []byte("10.0.0.2:9000")}, 10*time.Second) // after a restart
	if err != nil {
		log.Fatal(err)
	}
	members, err := g.Members(ctx)
	fmt.Println(len(members), string(members[0].Data), err)
	fmt.Println(second.Member().Epoch > first.Member().Epoch)
	// Output:
	// 1 10.0.0.2:9000 <nil>
	// true
}

// Work that only a member may do should use the membership's context, so that it stops when the
// membership ends.
func ExampleMembership_Context() {
	c, stop := connect()
	defer stop()
	m, err := c.Group("workers").Join(context.Background(), client.Member{Name: "w1"}, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	m.Leave(context.Background())
	<-m.Context().Done()
	fmt.Println("no member any more")
	// Output: no member any more
}

func ExampleLeadership_Resign() {
	c, stop := connect()
	defer stop()
	ctx, g := context.Background(), c.Group("schedulers")
	m, err := g.Join(ctx, client.Member{Name: "s1"}, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	lead, err := g.Elect(ctx, m)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(lead.Resign(ctx))
	leader, err := g.Leader(ctx)
	fmt.Println(leader == nil, err)
	// Output:
	// <nil>
	// true <nil>
}

func ExampleLock_Unlock() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	first, err := c.Group("backup").Lock(ctx, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(first.Unlock(ctx))
	second, err := c.Group("backup").Lock(ctx, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(second.Token > first.Token)
	// Output:
	// <nil>
	// true
}

// A lease is renewed automatically, and its Context is canceled when the lease ends.
func ExampleLease_Context() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	l, err := c.GrantLease(ctx, 2*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	c.RevokeLease(ctx, l.ID()) // normally called by another process
	<-l.Context().Done()
	fmt.Println(context.Cause(l.Context()))
	// Output: kv: lease lost
}

// Another process can use the ID to keep a lease alive.
func ExampleLeaseID() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	l, err := c.GrantLease(ctx, time.Minute)
	if err != nil {
		log.Fatal(err)
	}
	l.Detach()
	var id client.LeaseID = l.ID()
	again, err := c.KeepAlive(ctx, id)
	fmt.Println(again.ID() == id, err)
	// Output: true <nil>
}

func ExampleLeaseInfo() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	if _, err := c.GrantLease(ctx, time.Minute); err != nil {
		log.Fatal(err)
	}
	all, err := c.Leases(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, l := range all {
		fmt.Println(l.TTL, l.Left > 0)
	}
	// Output: 1m0s true
}

// A leader that was paused writes after it has been replaced, and is rejected.
func ExampleFencedError() {
	c, stop := connect()
	defer stop()
	write := func(token uint64) error {
		_, err := c.Update(context.Background(), func(ctx context.Context, tx *client.Tx) error {
			return tx.Fence(ctx, []byte("fence"), token)
		})
		return err
	}
	fmt.Println(write(8))
	var late *client.FencedError
	fmt.Println(errors.As(write(7), &late), late.Newest)
	// Output:
	// <nil>
	// true 8
}

func ExampleOwner() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	lock, err := c.Group("job").Lock(ctx, time.Minute)
	orDie(err)
	var owner client.Owner = lock
	fmt.Println(owner.Check(ctx))
	orDie(lock.Unlock(ctx))
	fmt.Println(errors.Is(owner.Check(ctx), client.ErrLeaseLost))
	// Output:
	// <nil>
	// true
}
