package durable

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestMkdirAll checks the directories. The syncs are checked with strace in test/system/cli.
func TestMkdirAll(t *testing.T) {
	base := t.TempDir()
	for range 2 {
		if err := MkdirAll(filepath.Join(base, "a", "b", "c"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(base, "a", "b", "c", "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"a/b/c/file", "a/b/c/file/below"} {
		if err := MkdirAll(filepath.Join(base, path), 0o700); err == nil {
			t.Errorf("%s was created over a file", path)
		}
	}
	if err := SyncDir(filepath.Join(base, "missing")); err == nil {
		t.Error("a missing directory was synced")
	}
}

func TestMkdirAllFromALinkedDirectory(t *testing.T) {
	actual, link := t.TempDir(), filepath.Join(t.TempDir(), "current")
	if err := errors.Join(os.Mkdir(actual+"/42", 0o700), os.Symlink(actual+"/42", link)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(link)
	for _, path := range []string{".", "..", "a/b/", "../data/log"} {
		err := MkdirAll(path, 0o700)
		if _, missing := os.Stat(path); err != nil || missing != nil {
			t.Errorf("%s: %v, %v", path, err, missing)
		}
	}
}
