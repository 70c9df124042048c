package transactions

import (
	"context"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// BenchmarkAppend compares transactions that append to one prefix with those that put a key instead. Each
// does so alone, or beside a put of another key, as in an outbox.
func BenchmarkAppend(b *testing.B) {
	b.Run("Alone", func(b *testing.B) { comparePuts(b, appendOrPut(false)) })
	b.Run("Outbox", func(b *testing.B) { comparePuts(b, appendOrPut(true)) })
}

func appendOrPut(outbox bool) func(*testing.B, *cluster.Cluster) costedPut {
	return func(b *testing.B, c *cluster.Cluster) costedPut {
		db, value := c.Client(b), make([]byte, 200)
		return func(ctx context.Context, appends bool) (client.Commit, error) {
			return db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
				if outbox {
					tx.Put(costKey(), value)
				}
				if appends {
					tx.Append([]byte("outbox/"), value)
				} else {
					tx.Put(costKey(), value)
				}
				return nil
			})
		}
	}
}
