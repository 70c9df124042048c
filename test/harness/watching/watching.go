// Package watching provides a writer and a watcher for testing watches against real or fake nodes.
package watching

import (
	"context"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/client"
)

// WriteTriples commits n transactions, each of which writes one key under each of the prefixes a, b
// and c. It returns the expected watch events by commit timestamp.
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

// Follower collects events over several watches, each of which resumes where the previous watch
// ended.
type Follower struct {
	told  map[client.Timestamp]string
	last  client.Timestamp
	place client.ResumeToken
}

// NewFollower returns a Follower whose first watch starts at the current state.
func NewFollower() *Follower { return &Follower{told: map[client.Timestamp]string{}} }

// Follow watches until it has received n transactions in total, and stops at a transaction
// boundary.
func (f *Follower) Follow(ctx context.Context, t *testing.T, c *client.Client, n int) {
	var start []client.WatchOption
	if f.place != nil {
		start = append(start, client.ResumeFrom(f.place))
	}
	for e, err := range c.Watch(ctx, client.All(), start...) {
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

// Check compares the received events with the result of WriteTriples.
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
