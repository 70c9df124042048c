package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/kvd-db/kvd/client"
)

func ExampleCallInfo() {
	target, stop := cluster()
	defer stop()
	ctx := context.Background()
	c, err := client.Open(ctx, target, client.WithHooks(client.Hooks{
		Call: func(ctx context.Context, call client.CallInfo) (context.Context, func(error)) {
			return ctx, func(err error) { fmt.Println(call.Method, call.Keyspace, call.Key, err) }
		},
	}))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	_, _ = c.Put(ctx, []byte("alice"), []byte("100"))
	_, _ = c.Get(ctx, []byte("bob"))
	// Output:
	// put default alice <nil>
	// get default bob kv: key not found
}
