package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/client"
)

func ExampleEntry() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	for _, key := range []string{"etc/hosts", "etc/ssh/config", "etc/ssh/keys/a", "etc/timezone"} {
		_, err := c.Put(ctx, []byte(key), nil)
		orDie(err)
	}
	for e, err := range c.List(ctx, []byte("etc/"), []byte("/")) {
		orDie(err)
		fmt.Println(string(e.Key), e.IsPrefix)
	}
	// Output:
	// etc/hosts false
	// etc/ssh/ true
	// etc/timezone false
}

func ExampleVersion() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	key := []byte("color")
	_, err := c.Put(ctx, key, []byte("red"))
	orDie(err)
	_, err = c.Delete(ctx, key)
	orDie(err)
	_, err = c.Put(ctx, key, []byte("blue"))
	orDie(err)
	for v, err := range c.History(ctx, key) {
		orDie(err)
		fmt.Printf("%q %v\n", v.Value, v.Deleted)
	}
	// Output:
	// "blue" false
	// "" true
	// "red" false
}

func ExampleGroup_TryLock() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	lock, err := c.Group("nightly").TryLock(ctx, time.Minute)
	orDie(err)
	defer lock.Unlock(ctx)
	_, err = c.Group("nightly").TryLock(ctx, time.Minute)
	fmt.Println(errors.Is(err, client.ErrLocked))
	// Output: true
}

func ExampleGroup_WatchLeader() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	g := c.Group("brokers")
	m, err := g.Join(ctx, client.Member{Name: "b1", Data: []byte("starting")}, time.Minute)
	orDie(err)
	_, err = g.Elect(ctx, m)
	orDie(err)
	for leader, err := range g.WatchLeader(ctx) {
		if orDie(err); leader == nil {
			fmt.Println("no leader")
			break
		}
		if fmt.Println(leader.Name, string(leader.Data)); string(leader.Data) == "starting" {
			orDie(m.Update(ctx, []byte("ready")))
		} else {
			orDie(m.Leave(ctx))
		}
	}
	// Output:
	// b1 starting
	// b1 ready
	// no leader
}

func ExampleSize() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	for _, key := range []string{"acme/a", "acme/b", "other/a"} {
		_, err := c.Put(ctx, []byte(key), []byte("1234"))
		orDie(err)
	}
	size, err := c.EstimateSize(ctx, client.Prefix([]byte("acme/")))
	orDie(err)
	fmt.Println(size.Keys, "keys with", size.Bytes, "bytes")
}
