package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

const etcdSnapshot = "../etcd/snapshot/testdata/etcd-3.7.3.db"

// TestImportEtcdSnapshot: a file of etcd's goes into a keyspace that is made for it, also where an import was interrupted or answers are lost.
func TestImportEtcdSnapshot(t *testing.T) {
	a := newAppAlone(t, "")
	var mu sync.Mutex
	var pages []kv.Import
	sent := 0
	a.intercept(t, func(s *kv.Submission) bool {
		page := importedPage(s)
		if page == nil {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		sent++
		if sent%2 == 1 {
			return refuse(s, *kv.Errorf(kv.Ambiguous, "the response was lost"))
		}
		pages = append(pages, *page)
		return false
	})
	importing := []string{"import", "--etcd-snapshot", etcdSnapshot, "--keyspace", "etcd", "-o", "json"}
	out, talk, code := a.run(importing...)
	var sum map[string]any
	if err := json.Unmarshal([]byte(out), &sum); err != nil || code != 0 {
		t.Fatalf("%d, %v: %s%s", code, err, out, talk)
	}
	if sum["imported"] != 12.0 || sum["revision"] != 15.0 || sum["leases"] != 1.0 || !strings.Contains(talk, "specific to the etcd cluster): 1 member\n") {
		t.Errorf("%s%s", out, talk)
	}
	a.intercept(t, nil)
	mu.Lock()
	defer mu.Unlock()
	if last := pages[len(pages)-1]; sent != 6 || len(pages) != 3 || last.Newest != 15 || last.Compacted != 6 || len(last.Changes) != 0 {
		t.Errorf("%d pages, the last one %+v", len(pages), last)
	}
	if l := pages[1].Leases; len(l) != 1 || len(l[0].Keys) != 1 || !bytes.HasSuffix(l[0].Keys[0], []byte("leased")) {
		t.Errorf("the leases are %+v", l)
	}
	if _, talk, code := a.run(importing...); code != exitConflict || !strings.Contains(talk, `keyspace "etcd" is in use, at revision 15`) {
		t.Errorf("into one that is in use: %d, %s", code, talk)
	}

	a.must(t, "keyspace", "create", "half", "--scheme", "revisioned")
	half := a.other(t).In("half").Admin()
	left := kv.Change{KeyValue: kv.KeyValue{Key: kv.Key("left"), CreateRevision: 2, ModRevision: 2, Version: 1}}
	if err := half.ImportHistory(t.Context(), &kv.Import{ID: 1, First: true, Changes: []kv.Change{left}}); err != nil {
		t.Fatal(err)
	}
	interrupted := a.must(t, "locate", "left", "--keyspace", "half", "-o", "raw")
	a.expect(t, "import --keyspace half --etcd-snapshot "+etcdSnapshot, exitOK, `"revision":15`)
	if a.must(t, "locate", "left", "--keyspace", "half", "-o", "raw") == interrupted {
		t.Error("the keyspace of an interrupted import was kept with what that had written")
	}
}

// TestImportEtcdSnapshotRefuses: what is no snapshot changes nothing.
func TestImportEtcdSnapshotRefuses(t *testing.T) {
	a := newTestApp("")
	b, err := os.ReadFile(etcdSnapshot)
	cut := filepath.Join(t.TempDir(), "cut.db")
	if err = errors.Join(err, os.WriteFile(cut, b[:14_000], 0o600)); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"--keyspace x --etcd-snapshot " + cut:                        "cut.db: the file is truncated",
		"--keyspace x --etcd-snapshot /nonexistent":                  "no such file",
		"--etcd-snapshot " + etcdSnapshot:                            "--keyspace NAME",
		"--keyspace x --jsonl y --etcd-snapshot " + etcdSnapshot:     "mutually exclusive",
		"--keyspace x --prefix old/ --etcd-snapshot " + etcdSnapshot: "mutually exclusive",
	} {
		if _, talk, code := a.run(strings.Fields("import " + args)...); code != exitUsage || !strings.Contains(talk, want) {
			t.Errorf("%s: %d, %s", args, code, talk)
		}
	}
	if out := a.must(t, "keyspace", "list"); strings.Contains(out, `"x"`) {
		t.Errorf("a keyspace was made: %s", out)
	}
}

func TestImportEtcdSnapshotProtectsKeysFirst(t *testing.T) {
	importing := []string{"import", "--etcd-snapshot", "../etcd/snapshot/testdata/etcd-3.7.3-users.db", "--keyspace"}
	a := newAppAlone(t, "")
	if _, talk, code := a.run(append(importing, "open", "--skip-etcd-users")...); code != 0 || !strings.Contains(talk, "3 users, 1 role") {
		t.Errorf("without the users: %d, %s", code, talk)
	}

	admin := a.other(t).Admin()
	var pages atomic.Int64
	a.intercept(t, func(s *kv.Submission) bool {
		if importedPage(s) != nil {
			pages.Add(1)
			if _, err := admin.EtcdAuth(t.Context(), "etcd"); kv.KindOf(err) != kv.Denied {
				t.Errorf("a page was imported while a client without a password got %v", err)
			}
		}
		return false
	})
	_, talk, code := a.run(append(importing, "etcd")...)
	if code != 0 || !strings.Contains(talk, "imported 3 etcd users and 1 role; authentication is enabled") || pages.Load() == 0 {
		t.Errorf("exit code %d after %d pages: %s", code, pages.Load(), talk)
	}
}

// importedPage returns the page that a request imports, or nil.
func importedPage(s *kv.Submission) *kv.Import {
	if s.Request.Revisioned == nil {
		return nil
	}
	return s.Request.Revisioned.Import
}
