package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/kv"
)

const etcdSnapshot = "../etcd/snapshot/testdata/etcd-3.7.3.db"

// TestImportEtcdSnapshot: a file of etcd's goes into a keyspace that is made for it, also where an import was interrupted or answers are lost.
func TestImportEtcdSnapshot(t *testing.T) {
	a := newTestApp("")
	lost := map[string]int{}
	a.fake.FailWith(func(op string, _ []byte) error {
		if lost[op]++; op == "import" && lost[op]%2 == 1 {
			return &store.AmbiguousError{Cause: kv.Errorf(kv.Ambiguous, "the answer is lost")}
		}
		return nil
	})
	importing := []string{"import", "--etcd-snapshot", etcdSnapshot, "--keyspace", "etcd", "-o", "json"}
	out, talk, code := a.run(importing...)
	var sum map[string]any
	if err := json.Unmarshal([]byte(out), &sum); err != nil || code != 0 {
		t.Fatalf("%d, %v: %s%s", code, err, out, talk)
	}
	if sum["imported"] != 12.0 || sum["revision"] != 15.0 || sum["leases"] != 1.0 || sum["retries"] != 3.0 || !strings.Contains(talk, "specific to the etcd cluster): 1 member\n") {
		t.Errorf("%s%s", out, talk)
	}
	pages := a.fake.Pages("etcd")
	if last := pages[len(pages)-1]; len(pages) != 3 || last.Newest != 15 || last.Compacted != 6 || len(last.Changes) != 0 {
		t.Errorf("%d pages, the last one %+v", len(pages), last)
	}
	if l := pages[1].Leases; len(l) != 1 || fmt.Sprintf("%s", l[0].Keys) != "[leased]" {
		t.Errorf("the leases are %+v", l)
	}
	if _, talk, code := a.run(importing...); code != exitConflict || !strings.Contains(talk, `keyspace "etcd" is in use, at revision 15`) {
		t.Errorf("into one that is in use: %d, %s", code, talk)
	}

	a.must(t, "keyspace", "create", "half", "--scheme", "revisioned")
	if err := a.fake.In("half").ImportHistory(t.Context(), &kv.Import{Changes: []kv.Change{{}}}); err != nil {
		if err = a.fake.In("half").ImportHistory(t.Context(), &kv.Import{Changes: []kv.Change{{}}}); err != nil {
			t.Fatal(err)
		}
	}
	a.must(t, "import", "--etcd-snapshot", etcdSnapshot, "--keyspace", "half")
	if n := len(a.fake.Pages("half")); n != 3 {
		t.Errorf("%d pages after an import that was interrupted: what that left must go", n)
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

// storeWithEtcdUsers records the etcd users, and how many pages were imported before them.
type storeWithEtcdUsers struct {
	store.Store
	pages       func() int
	auth        *kv.EtcdAuth
	pagesBefore int
}

func (s *storeWithEtcdUsers) EtcdAuth(context.Context, string) (*kv.EtcdAuth, error) {
	return s.auth, nil
}

func (s *storeWithEtcdUsers) SetEtcdAuth(_ context.Context, _ string, a *kv.EtcdAuth) error {
	s.auth, s.pagesBefore = a, s.pages()
	return nil
}

// In keeps the users when a command selects a keyspace.
func (s *storeWithEtcdUsers) In(keyspace string) store.Store {
	s.Store = s.Store.In(keyspace)
	return s
}

func TestImportEtcdSnapshotProtectsKeysFirst(t *testing.T) {
	importing := []string{"import", "--etcd-snapshot", "../etcd/snapshot/testdata/etcd-3.7.3-users.db", "--keyspace"}
	a := newTestApp("")
	if _, talk, code := a.run(append(importing, "open")...); code == 0 || !strings.Contains(talk, "--skip-etcd-users") || len(a.fake.Pages("open")) > 0 {
		t.Errorf("into a store without etcd users: %d, %s", code, talk)
	}
	if _, talk, code := a.run(append(importing, "open", "--skip-etcd-users")...); code != 0 || !strings.Contains(talk, "3 users, 1 role") {
		t.Errorf("without the users: %d, %s", code, talk)
	}

	a = newTestApp("")
	s := &storeWithEtcdUsers{Store: a.fake, pages: func() int { return len(a.fake.Pages("etcd")) }}
	a.app.connect = func(context.Context, string, store.Options) (store.Store, error) { return s, nil }
	_, talk, code := a.run(append(importing, "etcd")...)
	if code != 0 || !strings.Contains(talk, "imported 3 etcd users and 1 role; authentication is enabled") || !s.auth.Enabled || s.pagesBefore > 0 || s.pages() == 0 {
		t.Errorf("%d, %+v: %s", code, s, talk)
	}
}
