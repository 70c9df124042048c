package backup

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func under(prefix string, replace bool) Options {
	o := small
	o.Prefix, o.Replace = kv.Span{Start: kv.Key(prefix), End: kv.PrefixEnd([]byte(prefix))}, replace
	return o
}

func (w *world) pair(keyspace, key string) client.Pair {
	w.t.Helper()
	p, err := w.In(keyspace).Get(w.ctx, []byte(key))
	must(w.t, err)
	return p
}

func (w *world) expires(keyspace, key string) bool {
	w.t.Helper()
	_, expires, err := w.In(keyspace).ExpiresAt(w.ctx, []byte(key))
	must(w.t, err)
	return expires
}

func TestPrefixIsRestoredAmongOthers(t *testing.T) {
	t.Parallel()
	for _, v := range []kv.Version{indexedVersion, kv.VersionNewest} {
		w, _ := heldWorld(t, v)
		w.create("range", client.ByRange([]byte("b"), []byte("k/m"), []byte("z")))
		w.create("hash", client.ByHash(3))
		for _, name := range []string{"range", "hash"} {
			t.Run(fmt.Sprint(name, v), func(*testing.T) { prefixIsRestoredAmongOthers(w, name, v == indexedVersion) })
		}
	}
}

func prefixIsRestoredAmongOthers(w *world, name string, indexed bool) {
	for _, key := range []string{"a", "k", "k/changed", "k/deleted", "k/permanent", "k/same", "k0", "\xff\xff"} {
		w.put(name, key, "old")
	}
	w.put(name, "k/expiring", "old", client.WithTTL(time.Hour))
	dir, _ := w.take(What{})
	want, same := w.content(name), w.pair(name, "k/same")
	for _, key := range []string{"a", "k", "k/added", "k/changed", "k0", "z"} {
		w.put(name, key, "new")
		if !strings.HasPrefix(key, "k/") {
			want[key] = "new"
		}
	}
	w.put(name, "k/expiring", "old")
	w.put(name, "k/permanent", "old", client.WithTTL(time.Hour))
	_, err := w.In(name).Delete(w.ctx, []byte("k/deleted"))
	must(w.t, err)

	damaged := w.content(name)
	refused(w.t, w.restore(dir, name, "", under("k/", false)), kv.Exists, "--replace")
	refused(w.t, w.restore(dir, name, "", under("k/added", true)), kv.NotFound, "no key under")
	w.has(name, damaged)

	must(w.t, w.restore(dir, name, "", under("k/", true)))
	w.has(name, want)
	if !w.expires(name, "k/expiring") || w.expires(name, "k/permanent") {
		w.t.Error("the TTLs are not those of the backup")
	}
	if !indexed && w.pair(name, "k/same").Version != same.Version {
		w.t.Error("an unchanged key was written again")
	}

	must(w.t, w.restore(dir, name, name+"-copy", under("k/", false)))
	must(w.t, w.restore(dir, name, name+"-copy", under("\xff", false)))
	maps.DeleteFunc(want, func(key, _ string) bool { return !strings.HasPrefix(key, "k/") && key != "\xff\xff" })
	w.has(name+"-copy", want)
}

func TestPrefixFromALog(t *testing.T) {
	t.Parallel()
	w, dest := newWorld(t, 1), filepath.Join(t.TempDir(), "log")
	w.put("default", "k/1", "full")
	x := w.attach(dest, small)
	x.full()
	w.put("default", "k/2", "log")
	point := x.step()
	w.put("default", "k/2", "late")
	w.put("default", "other", "late")
	x.step()
	must(t, w.restoreAt(dest, "default", "", point, under("k/", true)))
	w.has("default", map[string]string{"k/1": "full", "k/2": "log", "other": "late"})
}

func TestInterruptedPrefix(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.fill("default", 2*batchKeys+1, "v")
	w.put("default", "other", "v")
	w.create("etcd", client.Revisioned())
	dir, _ := w.take(What{})
	refused(t, w.restore(dir, "etcd", "copy", under("k", false)), kv.Invalid, "--prefix")
	want := w.content("default")
	_, err := w.DeleteInBatches(w.ctx, client.Prefix([]byte("k")), nil)
	must(t, err)

	var advice strings.Builder
	stopped, o := w.interrupted(2)
	o.Prefix, o.Note = under("k", false).Prefix, func(text string) { advice.WriteString(text) }
	if stopped.restore(dir, "default", "", o) == nil {
		t.Fatal("the restore was not interrupted")
	}
	w.put("default", "k-intruder", "v")
	o = under("k", false)
	o.Note = func(text string) { advice.WriteString(text) }
	refused(t, w.restore(dir, "default", "", o), kv.Exists, "k-intruder", "--replace")
	if text := advice.String(); !strings.Contains(text, "drop only") || strings.Contains(text, "drop its keyspaces") {
		t.Errorf("the advice would cost the other tenants their data: %s", text)
	}
	must(t, w.restore(dir, "default", "", under("k", true)))
	w.has("default", want)
}
