package private

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestModes(t *testing.T) {
	t.Chdir(t.TempDir())
	files := []struct {
		name          string
		before, after fs.FileMode
	}{
		{"tree", fs.ModeDir | 0o755, 0o700},
		{"tree/inner", fs.ModeDir | 0o750, 0o700},
		{"tree/inner/table", 0o444, 0o400},
		{"linked", 0o644, 0o644},
		{"shared", fs.ModeDir | fs.ModeSticky | 0o777, 0o777},
		{"open.log", 0o644, 0o600},
		{"collected.log", 0o640, 0o640},
	}
	for _, f := range files {
		var err error
		if f.before.IsDir() {
			err = os.Mkdir(f.name, 0o700)
		} else {
			err = os.WriteFile(f.name, nil, 0o600)
		}
		if err := errors.Join(err, os.Chmod(f.name, f.before)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Symlink("tree", "mount"), os.Symlink("../linked", filepath.Join("tree", "link"))); err != nil {
		t.Fatal(err)
	}
	RestrictTree("mount")
	Restrict("shared")
	Restrict("missing")
	RestrictLog("open.log")
	RestrictLog("collected.log")
	for _, f := range files {
		info, err := os.Stat(f.name)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != f.after {
			t.Errorf("%s has mode %o, want %o", f.name, got, f.after)
		}
	}
}
