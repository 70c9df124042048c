// Command embed commits one transaction to an embedded store. TestWriteEmbedded runs it in the
// source tree of a release, with the arguments DIR first and then DIR second. The second run does
// not close the store, so that its commit must be recovered from the log.
package main

import (
	"context"
	"log"
	"os"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/embedded"
)

func main() {
	if err := write(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func write(ctx context.Context, dir, run string) error {
	db, err := embedded.Open(ctx, dir)
	if err != nil {
		return err
	}
	if _, err := db.Admin().Split(ctx, []byte(run)); err != nil {
		return err
	}
	_, err = db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Add([]byte("count"), 1)
		tx.Put([]byte("last"), []byte(run))
		tx.Put([]byte(run), []byte("done"))
		return nil
	})
	if err != nil || run == "second" {
		return err
	}
	return db.Close()
}
