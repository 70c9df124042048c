package backup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// order lists the changes of a keyspace. It reads whole revisions, unlike a backup.
func (w *world) order(name string) (all []string) {
	k := w.keyspace(name)
	for after := kv.Revision(1); ; {
		a := w.revisioned(k, kv.RevisionedRequest{Changes: &kv.Changes{Keys: kv.Keys{Key: k.Span().Start, End: k.Span().End}, After: after}})
		if a.Revision == after {
			return all
		}
		for _, c := range a.Changes {
			all = append(all, fmt.Sprintf("%.8s %d %d %t", stripKeyspace(c.Key), len(c.Value), c.ModRevision, c.Deleted))
		}
		after = a.Revision
	}
}

// TestLargeRevisionsKeepTheirOrder has transactions that exceed a page and run against the key order,
// one in the full backup and one in the log.
func TestLargeRevisionsKeepTheirOrder(t *testing.T) {
	w, dest := newWorld(long(t), 1), t.TempDir()
	w.create("etcd", client.Revisioned())
	k := w.keyspace("etcd")
	write := func(prefix string) {
		w.revisioned(k, revisionedPut(k, prefix+"5x", "deleted", 0))
		var tx kv.Transaction
		for i := range 6 {
			put := &kv.RevisionPut{Key: k.FullKey(fmt.Append(nil, prefix, 9-i)), Value: make([]byte, 1<<20-i)}
			tx.Then = append(tx.Then, kv.Operation{Put: put})
		}
		gone := &kv.RevisionDelete{Keys: kv.Keys{Key: k.FullKey([]byte(prefix + "5x"))}}
		tx.Then = slices.Insert(tx.Then, 1, kv.Operation{Delete: gone})
		w.revisioned(k, kv.RevisionedRequest{Transaction: &tx})
	}
	write("a")
	public, private := withKey(t)
	x := w.attach(dest, public)
	x.full()
	x.step()
	write("b")
	x.step()
	w.attach(dest, public).step() // a new follower looks for the log's last revision
	private.Revisions = RevisionsExact
	must(t, w.restore(dest, "etcd", "copy", private))
	if got, want := w.order("copy"), w.order("etcd"); !slices.Equal(got, want) || len(want) != 16 {
		t.Errorf("the copy has %q, want %q", got, want)
	}
}
