package backup

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// TestPartitionsMergeMeanwhile merges partitions during a full backup, between the runs of an
// interrupted one, and between the segments of a continuous one.
func TestPartitionsMergeMeanwhile(t *testing.T) {
	t.Parallel()
	w, dir, dest := newWorld(t, 1), t.TempDir(), t.TempDir()
	w.create("queue", client.ByRange(numbered(20), numbered(100), numbered(150), numbered(200)))
	other := w.nodes.Client().In("queue")
	merge := func(i int) {
		if _, err := other.Admin().Merge(w.ctx, numbered(i)); err != nil {
			t.Error(err)
		}
	}
	w.fill("queue", 250, strings.Repeat("v", pageBytes/50))
	want, follower := w.content("queue"), w.attach(dest, small)
	follower.full()
	if x, o := w.interrupted(4); x.try(dir, What{}, o) == nil {
		t.Fatal("the backup was not interrupted")
	}
	w.fill("queue", 120, "before")
	merge(20)
	must(t, w.try(dir, What{}, at(2, func() { merge(200) })))
	must(t, w.restore(dir, "queue", "full", small))
	w.has("full", want)

	w.fill("queue", 60, "after")
	must(t, w.restoreAt(dest, "queue", "continuous", follower.step(), small))
	w.has("continuous", w.content("queue"))
	_, err := other.Admin().Merge(w.ctx, numbered(20))
	refused(t, err, kv.NotFound, "no partition")
}
