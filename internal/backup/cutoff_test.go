package backup

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

// pass returns a timestamp by which every earlier revision is certain to have been decided.
func (w *world) pass() (now kv.Timestamp) {
	w.t.Helper()
	before := w.put("default", "clock", "")
	w.nodes.Advance(3 * time.Second)
	poll.Until(w.t, "it is later", func() bool {
		now = w.put("default", "clock", "")
		return now > before+lateMax
	})
	return now
}

// historyAt returns the history that a restore to a point selects, and its notes.
func (w *world) historyAt(dest, name string, at kv.Timestamp) (*history, string) {
	w.t.Helper()
	var notes string
	c, err := OpenAt(w.ctx, dest, name, at, nil, noting(&notes))
	must(w.t, err)
	return c.sources[0].from.top().History, notes
}

// unsettle rewrites a log as releases up to 0.6.0 wrote it.
func unsettle(t testing.TB, dest string) {
	for _, path := range logObjects(dest) {
		b, err := os.ReadFile(path)
		must(t, err)
		s, _, err := decodeSegment(path, b)
		must(t, err)
		s.Settled = nil
		must(t, os.WriteFile(path, s.append(nil), 0o600))
	}
}

func TestNoLaterRevisionIsRestored(t *testing.T) {
	w, dest := newWorld(long(t), 1), t.TempDir()
	w.create("etcd", client.Revisioned())
	w.revise("etcd", "a", "first")
	x := w.attach(dest, small)
	x.full()
	type write struct {
		before, after kv.Timestamp
		revision      kv.Revision
	}
	var writes []write
	var points, ends []kv.Timestamp
	for i := range 12 {
		before := w.put("default", "clock", "")
		revision := w.revise("etcd", "a", fmt.Sprint(i))
		writes = append(writes, write{before, w.put("default", "clock", ""), revision})
		if points = append(points, before); i%3 == 2 {
			ends = append(ends, x.step())
		}
	}
	for _, settled := range []bool{true, false} {
		for _, at := range append(points, ends...) {
			h, notes := w.historyAt(dest, "etcd", at)
			reached := at
			if h.Until != 0 {
				reached = h.Until
			}
			for _, x := range writes {
				if x.before >= at && x.revision <= h.Revision || x.after < reached && x.revision > h.Revision {
					t.Fatalf("at %v, the restore has %+v, but there is %+v", at, h, x)
				}
			}
			if h.Until != 0 && !strings.Contains(notes, "reaches "+timeOf(h.Until)) {
				t.Fatalf("the restore of %+v says %q", h, notes)
			}
		}
		// The end of a segment has all its revisions, or in an old log those of the one before.
		want := writes[8].revision
		if !settled {
			want = writes[5].revision
		}
		if h, _ := w.historyAt(dest, "etcd", ends[2]); h.Revision < want {
			t.Errorf("the end of a segment has %+v, want revision %d", h, want)
		}
		if h, _ := w.historyAt(dest, "etcd", 0); h.Revision != writes[11].revision || h.Until != 0 {
			t.Errorf("the newest point has %+v", h)
		}
		unsettle(t, dest)
	}

	// A keyspace whose revisions are all in doubt is restored empty.
	w.create("young", client.Revisioned())
	at := w.put("default", "clock", "")
	w.revise("young", "a", "later")
	x.step()
	if must(t, w.restoreAt(dest, "young", "copy", at, small)); w.state("copy", 0) != "" {
		t.Errorf("the copy has %s", w.state("copy", 0))
	}
}

// Under steady writes, a segment ends with revisions that may be later than its timestamp.
func TestSegmentIsRestoredInPart(t *testing.T) {
	w, dest := newWorld(long(t), 1), t.TempDir()
	w.create("etcd", client.Revisioned())
	first := w.revise("etcd", "a", "first")
	x := w.attach(dest, small)
	x.full()
	w.revise("etcd", "a", "certain")
	w.revise("etcd", "a", "in doubt")
	end := x.step()
	x.last.Settled[w.keyspace("etcd").ID]--
	path := x.chain.dir.Sub(logName).Path(logObjectName(x.last.First, x.last.Last))
	b, err := os.ReadFile(path)
	must(t, err)
	s, _, err := decodeSegment(path, b)
	must(t, err)
	s.Settled = x.last.Settled
	must(t, os.WriteFile(path, s.append(nil), 0o600))
	if must(t, w.restoreAt(dest, "etcd", "copy", end, small)); w.state("copy", 0) != w.state("etcd", first+1) {
		t.Errorf("the copy has %s", w.state("copy", 0))
	}
}

func TestBackupOfThePastHasNoLaterRevision(t *testing.T) {
	w := newWorld(long(t), 1)
	w.create("etcd", client.Revisioned())
	early := w.revise("etcd", "a", "early")
	now := w.pass()
	w.revise("etcd", "a", "later")
	dir, _ := w.take(What{At: now + 1}) // a time that the leader had not observed
	if h, notes := w.historyAt(dir, "etcd", 0); h.Revision != early {
		t.Errorf("the backup has %+v, and says %q", h, notes)
	}
}
