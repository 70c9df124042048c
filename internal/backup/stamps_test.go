package backup

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

func (w *world) append(keyspace string) kv.Key {
	w.t.Helper()
	done, err := w.In(keyspace).Update(w.ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Append([]byte("log/"), []byte("event"))
		return nil
	})
	must(w.t, err)
	return done.Appended()[0]
}

// appendAhead advances the cluster's clocks, and appends a key at the new time.
func (w *world) appendAhead(d time.Duration) (key kv.Key) {
	w.t.Helper()
	want := time.Now().Add(d).UnixMilli()
	w.nodes.Advance(d)
	poll.Until(w.t, "the timestamps advance", func() bool {
		key = w.append("default")
		return key.Stamp().UnixMillis() >= want
	})
	return key
}

func (w *world) appendsAfter(keyspace string, cursor kv.Key) {
	w.t.Helper()
	if key := w.append(keyspace); bytes.Compare(key, cursor) <= 0 {
		w.t.Errorf("an append at %v sorts before the restored one at %v", key.Stamp(), cursor.Stamp())
	}
}

func TestRestoreWaitsForTheNewestAppend(t *testing.T) {
	w, to := newWorld(long(t), 1), newWorld(t, 1)
	cursor := w.appendAhead(2 * time.Second)
	_, err := w.Admin().Split(w.ctx, cursor)
	must(t, err)
	dir, _ := w.take(What{})
	must(t, to.restore(dir, "", "", small))
	to.appendsAfter("default", cursor)
}

func TestAClockBehindTheAppendsIsALoss(t *testing.T) {
	t.Parallel()
	clockBehindTheAppendsIsALoss(t)
}

func clockBehindTheAppendsIsALoss(t testing.TB) {
	const ahead = 5 * time.Minute
	w, to := newWorld(t, 1), newWorld(t, 1)
	cursor := w.appendAhead(ahead)
	w.create("cursors", client.ByHash(1))
	w.put("cursors", "consumer", string(cursor))
	w.create("plain", client.ByRange())
	w.put("plain", string(kv.AppendedKey([]byte("future"), cursor.Stamp().Add(time.Hour), 0)), "")
	dir, _ := w.take(What{})

	must(t, to.restore(dir, "plain", "", small))
	refused(t, to.restore(dir, "cursors", "", small), kv.Limit, "clock", "--accept-loss")
	must(t, to.restore(dir, "cursors", "", accepting(small)))
	for range 2 { // the second run has no key left to write
		refused(t, to.restore(dir, "default", "copy", small), kv.Limit, "clock", "--accept-loss")
	}
	to.appendAhead(ahead)
	must(t, to.restore(dir, "default", "copy", small))
	to.appendsAfter("copy", cursor)
}

// TestBackupsHoldOnlyTheAppendedKeys counts the records, because an outcome key would be a deletion.
func TestBackupsHoldOnlyTheAppendedKeys(t *testing.T) {
	w, dest := newWorld(long(t), 1), t.TempDir()
	x := w.attach(dest, small)
	x.full()
	w.append("default")
	full, first := w.take(What{Keyspace: "default"})
	w.append("default")
	increment, second := w.take(What{Keyspace: "default", Since: full})
	if first.Keys != 1 || second.Keys != 1 {
		t.Errorf("the backups have %d and %d keys, want one each", first.Keys, second.Keys)
	}
	x.step()
	for name, dir := range map[string]string{"incremental": increment, "continuous": dest} {
		must(t, w.restore(dir, "default", name, small))
		w.has(name, w.content("default"))
	}
}
