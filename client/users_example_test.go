package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/kvd-db/kvd/client"
)

func ExampleGrant() {
	c, stop := connect()
	defer stop()
	ctx, admin := context.Background(), c.Admin()
	if err := admin.AddUser(ctx, "shop"); err != nil {
		log.Fatal(err)
	}
	if err := admin.Grant(ctx, "shop", client.Grant{Verb: client.VerbWrite, Keyspace: "default", Prefix: []byte("orders/")}); err != nil {
		log.Fatal(err)
	}
}

func ExampleUser() {
	c, stop := connect()
	defer stop()
	users, err := c.Admin().Users(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	for _, u := range users {
		for _, g := range u.Grants {
			fmt.Printf("%s: %v %s %q\n", u.Name, g.Verb, g.Keyspace, g.Prefix)
		}
	}
}
