package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFile(t *testing.T) {
	for name, c := range map[string]struct {
		options []Option
		err     error
		content string
		mode    fs.FileMode
	}{
		"plain":     {nil, nil, "new", 0o600},
		"unsynced":  {[]Option{Unsynced}, nil, "new", 0o600},
		"public":    {[]Option{Concurrent, Public}, nil, "new", 0o644},
		"exclusive": {[]Option{Concurrent, Exclusive}, fs.ErrExist, "the old one", 0o600},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "file")
		if err := WriteFile(path, []byte("the old one"), c.options...); err != nil {
			t.Fatal(err)
		}
		if err := WriteFile(path, []byte("new"), c.options...); !errors.Is(err, c.err) {
			t.Errorf("%s: the second write returned %v, want %v", name, err, c.err)
		}
		if content, err := os.ReadFile(path); string(content) != c.content {
			t.Errorf("%s: the file holds %q, %v", name, content, err)
		}
		if info, err := os.Stat(path); err != nil || info.Mode() != c.mode {
			t.Errorf("%s: the file is %v, %v", name, info, err)
		}
		if entries, err := os.ReadDir(dir); len(entries) != 1 {
			t.Errorf("%s: the directory holds %v, %v", name, entries, err)
		}
	}
}
