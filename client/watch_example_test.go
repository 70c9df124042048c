package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/kvd-db/kvd/client"
)

// A consumer saves the resume token of the last transaction it has processed, and resumes from it
// after a restart.
func ExampleClient_Watch() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	put := func(key, value string) client.Commit {
		done, err := c.Put(ctx, []byte(key), []byte(value))
		if err != nil {
			log.Fatal(err)
		}
		return done
	}
	before := put("config/color", "red")
	put("config/size", "7")
	put("config/color", "blue")

	var token client.ResumeToken // store it in a file, or in the same transaction as the results
	for e, err := range c.Watch(ctx, client.Prefix([]byte("config/")), client.FromTimestamp(before.Timestamp), client.WithPrev()) {
		if err != nil {
			log.Fatal(err)
		}
		if e.Kind == client.Resolved {
			continue
		}
		fmt.Printf("%v %s = %s\n", e.Kind, e.Pair.Key, e.Pair.Value)
		if e.Resume != nil { // the transaction is complete
			token = e.Resume
		}
		if e.Prev != nil {
			fmt.Printf("it was %s\n", e.Prev.Value)
			break
		}
	}
	put("config/size", "8")
	for e := range c.Watch(ctx, client.Prefix([]byte("config/")), client.ResumeFrom(token)) {
		if e.Kind == client.Put {
			fmt.Printf("%s = %s\n", e.Pair.Key, e.Pair.Value)
			break
		}
	}
	// Output:
	// put config/size = 7
	// put config/color = blue
	// it was red
	// config/size = 8
}

// The events of one transaction are consecutive and share a Version. The last event has a resume
// token.
func ExampleEvent() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	before, err := c.Put(ctx, []byte("bob"), []byte("10"))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte("alice"), []byte("10"))
		tx.Delete([]byte("bob"))
		return nil
	}); err != nil {
		log.Fatal(err)
	}
	for e, err := range c.Watch(ctx, client.All(), client.FromTimestamp(before.Timestamp)) {
		if err != nil {
			log.Fatal(err)
		}
		if e.Kind == client.Resolved {
			continue
		}
		fmt.Printf("%v %s, the last one: %v\n", e.Kind, e.Pair.Key, e.Resume != nil)
		if e.Resume != nil {
			break
		}
	}
	// Output:
	// put alice, the last one: false
	// delete bob, the last one: true
}

func ExampleEventKind() {
	fmt.Println(client.Put, client.Delete, client.Resolved)
	// Output: put delete resolved
}

// Storing the results and the resume token in one transaction makes each event count exactly once.
func ExampleResumeToken() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	count := func(writes int) {
		place, err := c.Get(ctx, []byte("counted/place"))
		start := client.ResumeFrom(place.Value)
		if errors.Is(err, client.ErrNotFound) {
			start = client.WithInitialScan()
		} else if err != nil {
			log.Fatal(err)
		}
		for e, err := range c.Watch(ctx, client.Prefix([]byte("order/")), start) {
			if err != nil {
				log.Fatal(err)
			}
			if e.Kind == client.Resolved && writes > 0 {
				if _, err := c.Put(ctx, []byte("order/1"), []byte("tea")); err != nil {
					log.Fatal(err)
				}
				writes--
				continue
			}
			if _, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
				if e.Kind == client.Put {
					tx.Add([]byte("counted/orders"), 1)
				}
				tx.Put([]byte("counted/place"), e.Resume)
				return nil
			}); err != nil {
				log.Fatal(err)
			}
			return
		}
	}
	count(1)
	count(0) // after a restart, there are no new events
	p, err := c.Get(ctx, []byte("counted/orders"))
	fmt.Println(string(p.Value), err)
	// Output: 1 <nil>
}

func ExampleWatchOption() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	if _, err := c.Put(ctx, []byte("k"), []byte("there already")); err != nil {
		log.Fatal(err)
	}
	for e, err := range c.Watch(ctx, client.All(), client.WithInitialScan()) {
		if err != nil {
			log.Fatal(err)
		}
		if e.Kind == client.Resolved { // the initial scan is complete, and changes follow
			break
		}
		fmt.Printf("%s: %s\n", e.Pair.Key, e.Pair.Value)
	}
	// Output: k: there already
}
