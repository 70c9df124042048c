package client_test

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/kvd-db/kvd/client"
)

func ExampleWithToken() {
	ctx := context.Background()
	// The directory needs only ca.crt.
	c, err := client.Open(ctx, "kvd://127.0.0.1:7411/shop", client.WithCerts("/etc/shop/kvd"), client.WithToken("app", os.Getenv("KVD_TOKEN")))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Put(ctx, []byte("prices/tea"), []byte("0")); errors.Is(err, client.ErrDenied) {
		log.Print(err) // names the user, the verb and the keyspace
	}
}
