// This program writes a key with kvd's client and one with etcd's, at the addresses in its arguments.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	etcd "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/client"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, e := must(client.Open(ctx, os.Args[1])), must(etcd.NewFromURL(os.Args[2]))
	must(c.Put(ctx, []byte("k"), []byte("kvd")))
	must(e.Put(ctx, "k", "etcd"))
	fmt.Printf("%s %s", must(c.Get(ctx, []byte("k"))).Value, must(e.Get(ctx, "k")).Kvs[0].Value)
}
