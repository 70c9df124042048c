// Package watching provides a writer and a watcher for testing watches against real or fake nodes.
package watching

import (
	"context"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/client"
)

// WriteTriples commits n transactions, each with one key below a, b and c, and returns what each must be told as.
func WriteTriples(ctx context.Context, t *testing.T, c *client.Client, n int) map[client.Timestamp]string {
	commits := make(map[client.Timestamp]string)
	for i := range n {
		commit, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for _, k := range []string{"a", "b", "c"} {
				tx.Put(fmt.Appendf(nil, "%s%d", k, i%7), fmt.Append(nil, i))
			}
			return nil
		})
		if err != nil {
			t.Error(err)
			break
		}
		commits[commit.Timestamp] = fmt.Sprintf("a%d=%d b%d=%d c%d=%d ", i%7, i, i%7, i, i%7, i)
	}
	return commits
}

// Follower is a watch that breaks off now and then, and goes on from the last place.
type Follower struct {
	told  map[client.Timestamp]string
	last  client.Timestamp
	place client.ResumeToken
}

// NewFollower begins with what comes next.
func NewFollower() *Follower { return &Follower{told: map[client.Timestamp]string{}} }

// Follow goes on until a transaction has ended, and n were told in all.
func (f *Follower) Follow(ctx context.Context, t *testing.T, c *client.Client, n int) {
	for e, err := range c.Watch(ctx, client.All(), client.ResumeFrom(f.place)) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Pair.Version < f.last {
			t.Fatalf("%v after %v", e.Pair.Version, f.last)
		}
		f.last = e.Pair.Version
		if e.Kind != client.Resolved {
			f.told[f.last] += fmt.Sprintf("%s=%s ", e.Pair.Key, e.Pair.Value)
		}
		if e.Resume != nil {
			f.place = e.Resume
			if len(f.told) >= n {
				return
			}
		}
	}
}

// Check compares what was told with what WriteTriples has returned.
func (f *Follower) Check(t *testing.T, want map[client.Timestamp]string) {
	t.Helper()
	got := f.told
	if len(got) != len(want) {
		t.Errorf("%d transactions were told, not %d", len(got), len(want))
	}
	for at, text := range want {
		if got[at] != text {
			t.Errorf("at %v: %q, want %q", at, got[at], text)
		}
	}
}
