package transfer

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/kv"
)

// etcdFile is a file with some changes, and leases 1, 2 and so on.
func etcdFile(t *testing.T, leases int, changes func(yield func(kv.Change))) *snapshot.File {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	w, err := snapshot.Create(dir, "w")
	must(err)
	defer w.Close()
	changes(func(c kv.Change) {
		if !c.Deleted {
			c.CreateRevision, c.Version = c.ModRevision, 1
		}
		must(w.Change(&c))
	})
	for i := range leases {
		must(w.Lease(&kv.LeaseState{ID: kv.LeaseID(1 + i), TTL: time.Minute}))
	}
	must(w.Finish(0, 1, 1))
	out, err := os.Create(filepath.Join(dir, "db"))
	must(err)
	must(w.Send(func(int64) io.Writer { return out }))
	must(out.Close())
	f, err := snapshot.Open(out.Name())
	must(err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func put(at kv.Revision, key string, value []byte, lease kv.LeaseID) kv.Change {
	return kv.Change{KeyValue: kv.KeyValue{Key: kv.Key(key), Value: value, ModRevision: at, Lease: lease}}
}

// TestHistoryInPages: pages have whole revisions, unless one is longer than any commit. Keys are with the leases that they have at the end.
func TestHistoryInPages(t *testing.T) {
	const deletions = kv.CommitKeysMax + 5
	large := make([]byte, 1<<20)
	f := etcdFile(t, 3, func(yield func(kv.Change)) {
		for at := kv.Revision(2); at < 12; at++ {
			yield(put(at, "a", large, 1))
			yield(put(at, "b", large, 0))
			yield(put(at, fmt.Sprint("leased", at), nil, 2))
		}
		yield(put(12, "a", nil, 0))
		for i := range deletions {
			yield(kv.Change{KeyValue: kv.KeyValue{Key: fmt.Appendf(nil, "gone%06d", i), ModRevision: 13}, Deleted: true})
		}
		yield(kv.Change{KeyValue: kv.KeyValue{Key: kv.Key("leased2"), ModRevision: 14}, Deleted: true})
		yield(put(20, "", nil, 0)) // as etcdutl snapshot restore --bump-revision does it
	})
	h, err := ReadHistory(t.Context(), f, Options{})
	if err != nil || h.Newest != 20 || h.Changes != 10*3+1+deletions+1 {
		t.Fatalf("%v, %+v", err, h)
	}
	s := new(pageRecorder)
	sum, err := ImportHistory(t.Context(), s, h, Options{})
	if err != nil || sum.Keys != h.Changes {
		t.Fatalf("%v, %+v", err, sum)
	}
	changes, lastOf := 0, kv.Revision(0)
	var leases []string
	pages := s.pages
	for i, p := range pages {
		if p.ID != pages[0].ID || p.First != (i == 0) {
			t.Errorf("page %d is of import %d (first: %v), the first one of %d", i, p.ID, p.First, pages[0].ID)
		}
		changes += len(p.Changes)
		for _, l := range p.Leases {
			leases = append(leases, fmt.Sprintf("%d:%d", l.ID, len(l.Keys)))
		}
		if len(p.Changes) == 0 {
			continue
		}
		if first := p.Changes[0].ModRevision; first == lastOf && first != 13 {
			t.Errorf("revision %d is parted", first)
		}
		lastOf = p.Changes[len(p.Changes)-1].ModRevision
		if len(p.Changes) > kv.CommitKeysMax {
			t.Errorf("a page has %d changes", len(p.Changes))
		}
	}
	if got := strings.Join(leases, " "); int64(changes) != h.Changes || got != "1:0 2:9 3:0" {
		t.Errorf("%d changes, leases %s", changes, got)
	}
}

// TestHistoryBeyondLimits: keys that kvd cannot take are named, each once.
func TestHistoryBeyondLimits(t *testing.T) {
	f := etcdFile(t, 0, func(yield func(kv.Change)) {
		yield(put(2, "fine", nil, 0))
		for at := kv.Revision(3); at < 6; at++ {
			yield(put(at, "long"+strings.Repeat("x", kv.KeyBytesMax), nil, 0))
		}
		yield(put(6, "large", make([]byte, kv.ValueBytesMax+1), 0))
		for at := kv.Revision(7); at < 20; at++ {
			yield(put(at, fmt.Sprint(at, strings.Repeat("y", kv.KeyBytesMax)), nil, 0))
		}
	})
	_, err := ReadHistory(t.Context(), f, Options{})
	for _, want := range []string{"nothing was written", "longxxx", "at revision 3 has 8196 bytes", "large at revision 6 has a value of 8388609 bytes", "and 5 more"} {
		if kv.KindOf(err) != kv.Limit || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
}

// TestHistoryEndsOnce: the last page is not sent again if the keyspace has it, though the answer was lost.
func TestHistoryEndsOnce(t *testing.T) {
	f := etcdFile(t, 0, func(yield func(kv.Change)) { yield(put(2, "a", nil, 0)) })
	h, err := ReadHistory(t.Context(), f, Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := &forgetful{Historian: new(pageRecorder)}
	if sum, err := ImportHistory(t.Context(), s, h, Options{}); err != nil || sum.Keys != 1 || s.ends != 1 {
		t.Errorf("%v, %+v, the end was sent %d times", err, sum, s.ends)
	}
}

// pageRecorder is a Historian that keeps the pages.
type pageRecorder struct{ pages []kv.Import }

func (r *pageRecorder) ImportHistory(_ context.Context, page *kv.Import) error {
	r.pages = append(r.pages, *page)
	return nil
}

func (r *pageRecorder) History(context.Context) (*kv.RevisedAnswer, error) {
	newest := r.pages[len(r.pages)-1].Newest
	return &kv.RevisedAnswer{Revision: max(newest, 1), State: &kv.KeyspaceState{Importing: newest == 0}}, nil
}

// forgetful does what it is asked for, and loses the answer.
type forgetful struct {
	Historian
	pages, ends int
}

func (s *forgetful) ImportHistory(ctx context.Context, page *kv.Import) error {
	err := s.Historian.ImportHistory(ctx, page)
	if page.Newest != 0 {
		s.ends++
	} else if s.pages++; s.pages%2 == 0 {
		return err
	}
	if err != nil {
		return err
	}
	return &client.AmbiguousError{Cause: kv.Errorf(kv.Ambiguous, "the answer is lost")}
}
