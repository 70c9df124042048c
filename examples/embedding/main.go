// Command embedding counts its own runs. Its argument is a directory, such as ./data, or the addresses
// of a cluster.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/kvd-db/kvd/embedded"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: embedding ./DIRECTORY | HOST:PORT,...")
	}
	ctx := context.Background()
	db, err := embedded.Open(ctx, os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	runs, _, err := db.Add(ctx, []byte("runs"), 1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("run", runs)
}
