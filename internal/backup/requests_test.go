package backup

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func TestRequestsAreRestoredOnlyWithTheirWrites(t *testing.T) {
	t.Parallel()
	create := func(w *world) {
		q := &kv.CreateKeyspace{Name: kv.KeyspaceRequests, Scheme: kv.SchemeHash, Partitions: 2}
		_, err := cluster{newRun(small), w.Admin().Router()}.ensure(w.ctx, q)
		must(t, err)
	}
	w, dest, hash := newWorld(t, 1), t.TempDir(), strings.Repeat("h", 32)
	create(w)
	want := map[string]string{"sealed": ""}
	record := func(key string) {
		at := w.put(kv.KeyspaceRequests, key, hash, client.WithTTL(time.Hour))
		want[key] = string(binary.BigEndian.AppendUint64([]byte(hash), uint64(at)))
	}
	w.put(kv.KeyspaceRequests, "sealed", "", client.WithTTL(time.Hour))
	record("saved")
	x := w.attach(dest, small)
	x.full()
	record("logged")
	x.step()
	warned := func(to *world, dir, only string) (said bool) {
		o := small
		o.Note = func(text string) { said = said || strings.HasPrefix(text, "warning: idempotency keys") }
		must(t, to.restore(dir, only, "", o))
		return said
	}

	to := newWorld(t, 1)
	create(to)
	to.put(kv.KeyspaceRequests, "of another client", hash)
	want["of another client"] = hash
	if warned(to, dest, "") {
		t.Error("a whole restore into a new cluster warns")
	}
	to.has(kv.KeyspaceRequests, want)
	if left := to.hoursLeft(kv.KeyspaceRequests); left["logged"] != time.Hour || left["saved"] != time.Hour {
		t.Errorf("the records expire in %v", left)
	}

	// A second restore keeps the first timestamps, and version 12 gets only the hashes.
	_, err := to.In(kv.KeyspaceRequests).Delete(w.ctx, []byte("of another client"))
	must(t, err)
	delete(want, "of another client")
	again, _ := to.take(What{})
	for v, want := range map[kv.Version]map[string]string{
		kv.VersionNewest: want, indexedVersion: {"sealed": "", "saved": hash, "logged": hash},
	} {
		to, _ = heldWorld(t, v)
		must(t, to.restore(again, "", "", small))
		to.has(kv.KeyspaceRequests, want)
	}

	used, part := newWorld(t, 1), newWorld(t, 1)
	must(t, used.Admin().AddUser(w.ctx, "somebody"))
	for to, only := range map[*world]string{used: "", part: "default"} {
		if !warned(to, dest, only) || to.keyspace(kv.KeyspaceRequests).ID != 0 {
			t.Errorf("the restore of %q has restored the records, or has not warned", only)
		}
	}
	refused(t, part.restore(dest, kv.KeyspaceRequests, "", small), kv.Invalid, "all keyspaces")
}

// Clusters differ in the buckets of the records, and a client that retries creates them before the restore.
func TestRequestsAreRestoredIntoOtherBuckets(t *testing.T) {
	t.Parallel()
	create := func(w *world, buckets int) {
		q := &kv.CreateKeyspace{Name: kv.KeyspaceRequests, Scheme: kv.SchemeHash, Partitions: buckets}
		_, err := cluster{newRun(small), w.Admin().Router()}.ensure(w.ctx, q)
		must(t, err)
	}
	w := newWorld(t, 1)
	create(w, 8)
	want := map[string]string{}
	for _, key := range strings.Split("abcdefgh", "") {
		w.put(kv.KeyspaceRequests, key, "saved", client.WithTTL(time.Hour))
		want[key] = "saved"
	}
	dest, _ := w.take(What{})
	want["c"] = "of another client"
	for _, v := range []kv.Version{kv.VersionNewest, indexedVersion} {
		to, _ := heldWorld(t, v)
		create(to, 1)
		to.put(kv.KeyspaceRequests, "c", want["c"])
		must(t, to.restore(dest, "", "", small))
		to.has(kv.KeyspaceRequests, want)
		for key := range want {
			_, expires, err := to.In(kv.KeyspaceRequests).ExpiresAt(to.ctx, []byte(key))
			if err != nil || expires != (key != "c") {
				t.Errorf("version %d: record %s expires: %v, %v", v, key, expires, err)
			}
		}
	}
}
