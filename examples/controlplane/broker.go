package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
)

const (
	group = "brokers"
	// assignments is the prefix of the keys that map each partition to the name of its broker.
	assignments = "assignments/"
	// sessionTTL is how long a broker that has died stays a member. It outlasts an election in kvd.
	sessionTTL = 3 * time.Second
)

// runBroker runs a broker until ctx ends. It joins again whenever it has lost its membership.
func runBroker(ctx context.Context, target, name string) error {
	c, err := client.Open(ctx, target)
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		err := runSession(ctx, c, name)
		if ctx.Err() != nil {
			return nil
		}
		say(name, "serves nothing until it has joined again: %v", err)
		time.Sleep(time.Second)
	}
}

// runSession is one membership. It ends with the first error, or when the lease may have expired.
func runSession(ctx context.Context, c *client.Client, name string) error {
	m, err := c.Group(group).Join(ctx, client.Member{Name: name}, sessionTTL)
	if err != nil {
		return err
	}
	defer m.Leave(context.Background()) // if this fails, the lease expires
	say(name, "joined with epoch %d", m.Member().Epoch)
	session, end := context.WithCancel(m.Context())
	defer context.AfterFunc(ctx, end)()
	failures := make(chan error)
	go func() { failures <- serve(session, c, m) }()
	go func() { failures <- control(session, c, m) }()
	err = <-failures
	end()
	<-failures
	return err
}

// serve follows the assignments, and publishes the broker's partitions as its member data.
func serve(ctx context.Context, c *client.Client, m *client.Membership) error {
	name, mine := m.Member().Name, map[string]bool{}
	for e, err := range c.Watch(ctx, client.Prefix([]byte(assignments)), client.WithInitialScan()) {
		if err != nil {
			return err
		}
		if partition := strings.TrimPrefix(string(e.Pair.Key), assignments); string(e.Pair.Value) == name {
			mine[partition] = true
		} else {
			delete(mine, partition)
		}
		// Only the last event of a transaction has a resume token, so no half-done change is applied.
		list := strings.Join(slices.Sorted(maps.Keys(mine)), " ")
		if e.Resume == nil || list == string(m.Member().Data) {
			continue
		}
		say(name, "serves [%s]", list) // a real broker would open and close its logs here
		if err := m.Update(ctx, []byte(list)); err != nil {
			return err
		}
	}
	return nil
}

// say prints one line of the story.
func say(who, format string, args ...any) {
	fmt.Printf("%s  %-8s  %s\n", time.Now().Format("15:04:05.0"), who, fmt.Sprintf(format, args...))
}
