package backup

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
)

// TestSmallKeyspaceReadsNoIndex restores the TTLs and leases that a full and an incremental backup have
// looked up, beside a keyspace with many more.
func TestSmallKeyspaceReadsNoIndex(t *testing.T) {
	t.Parallel()
	w, _ := heldWorld(t, indexedVersion)
	w.create("small", client.ByHash(2))
	w.update("default", 3000, func(tx *client.Tx, i int) { tx.Put(numbered(i), nil, client.WithTTL(time.Hour)) })
	lease, err := w.GrantLease(w.ctx, time.Hour)
	must(t, err)
	w.put("small", "leased", "", client.WithLease(lease))
	w.put("small", "first", "", client.WithTTL(time.Hour))
	w.put("small", "stays", "", client.WithTTL(time.Hour))
	w.put("small", "deleted", "", client.WithTTL(time.Hour))
	var dir string
	lookedUp := func(what What) bool {
		dir, _ = w.take(what)
		m, err := newRun(small).openManifest(w.ctx, dirAt(t, dir))
		must(t, err)
		return m.Index.LookedUp
	}
	if lookedUp(What{Keyspace: "default"}) {
		t.Error("the lifetimes of a large keyspace were looked up")
	}
	poll.Until(w.t, "the size of the index is known", func() bool { return lookedUp(What{Keyspace: "small"}) })
	w.put("small", "stays", "")
	w.put("small", "second", "", client.WithTTL(3*time.Hour))
	_, err = w.In("small").Delete(w.ctx, []byte("deleted"))
	must(t, err)
	base := dir
	poll.Until(w.t, "an incremental backup reads no index", func() bool { return lookedUp(What{Keyspace: "small", Since: base}) })

	must(t, w.restore(dir, "small", "copy", small))
	w.has("copy", map[string]string{"leased": "", "first": "", "stays": "", "second": ""})
	for key, want := range map[string]time.Duration{"first": time.Hour, "stays": 0, "second": 3 * time.Hour} {
		at, expires, err := w.In("copy").ExpiresAt(w.ctx, []byte(key))
		if must(t, err); expires != (want != 0) || expires && time.Until(at).Round(time.Hour) != want {
			t.Errorf("%s expires at %v (%t), want a TTL of %v", key, at, expires, want)
		}
	}
	must(t, w.RevokeLease(w.ctx, lease.ID()))
	poll.Until(w.t, "the leased key ends", func() bool { return len(w.content("copy")) == 3 })
}
