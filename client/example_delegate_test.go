package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/kvd-db/kvd/client"
)

// A Delegate does not renew its leases. Its caller does, through any node.
func ExampleDelegate() {
	c, stop := connect()
	defer stop()
	ctx, d := context.Background(), client.NewDelegate(c.Admin().Router())
	lease, err := d.NewLease(ctx, time.Hour)
	if err == nil {
		lease, err = d.RenewLease(ctx, lease.ID)
	}
	fmt.Println(lease.TTL, err)
	// Output: 1h0m0s <nil>
}

// A contender that repeats its call gets the same fencing token.
func ExampleContender() {
	c, stop := connect()
	defer stop()
	ctx, d := context.Background(), client.NewDelegate(c.Admin().Router())
	lease, err := d.NewLease(ctx, time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	job := client.Contender{Group: d.Group("job"), Lease: lease.ID}
	first, err := d.Acquire(ctx, ctx, job, false)
	if err != nil {
		log.Fatal(err)
	}
	again, err := d.Acquire(ctx, ctx, job, false)
	fmt.Println(first != 0, again == first, err)
	// Output: true true <nil>
}
