package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"

	"github.com/kvd-db/kvd/client"
)

func ExampleAdder() {
	c, stop := connect()
	defer stop()
	ctx, adder := context.Background(), c.NewAdder()
	var visitors sync.WaitGroup
	for range 100 {
		visitors.Go(func() { // concurrent calls share their commits
			if _, err := adder.Add(ctx, client.Addition{Key: []byte("visits"), Delta: 1}); err != nil {
				log.Fatal(err)
			}
		})
	}
	visitors.Wait()
	p, err := c.Get(ctx, []byte("visits"))
	fmt.Println(string(p.Value), err)
	// Output: 100 <nil>
}

func ExampleAddition() {
	c, stop := connect()
	defer stop()
	ctx, from, to := context.Background(), []byte("account/1"), []byte("account/2")
	if _, err := c.Put(ctx, from, []byte("50")); err != nil {
		log.Fatal(err)
	}
	adder := c.NewAdder()
	for range 2 {
		_, err := adder.Add(ctx,
			client.Addition{Key: from, Delta: -30, If: client.AtLeast(30)},
			client.Addition{Key: to, Delta: 30})
		fmt.Println("done:", err == nil, "too little:", errors.Is(err, client.ErrCAS))
	}
	// Output:
	// done: true too little: false
	// done: false too little: true
}
