package audit

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// fullFiles returns a file with all its predecessors, whose next write rotates it.
func fullFiles(t *testing.T) (f *file, write func()) {
	f = &file{path: filepath.Join(t.TempDir(), "audit"), bytesMax: 50}
	t.Cleanup(f.close)
	written := 0
	write = func() {
		t.Helper()
		written++
		must(t, f.write(fmt.Appendf(nil, "%s%38d\"}\n", lineStart, written)))
	}
	for range filesKept {
		write()
	}
	return f, write
}

func TestNewFileKeepsModeAndOwner(t *testing.T) {
	for name, before := range map[string]func(*file) error{
		"rotated": func(*file) error { return nil },
		"deleted": func(f *file) error { return os.Remove(f.path) },
		"crashed during a rotation": func(f *file) error {
			f.close()
			return os.Rename(f.path, f.name(1))
		},
	} {
		f, write := fullFiles(t)
		user, group := os.Getuid(), os.Getgid()
		if os.Chown(f.path, 12, 34) == nil {
			user, group = 12, 34
		}
		must(t, os.Chmod(f.path, 0o660))
		must(t, before(f))
		write()
		info, err := os.Stat(f.path)
		must(t, err)
		if s := info.Sys().(*syscall.Stat_t); info.Mode() != 0o660 || int(s.Uid) != user || int(s.Gid) != group || info.Size() != 50 {
			t.Errorf("%s: the new file has mode %v, owner %d:%d and %d bytes", name, info.Mode(), s.Uid, s.Gid, info.Size())
		}
	}
}

func predecessors(t *testing.T, f *file) map[int]string {
	all := map[int]string{}
	for age := 1; age < filesKept; age++ {
		text, err := os.ReadFile(f.name(age))
		must(t, err)
		all[age] = string(text)
	}
	return all
}

// checkFailedRotation checks that no record is lost until repair is called, and that rotation then resumes.
func checkFailedRotation(t *testing.T, f *file, write, repair func()) {
	before := predecessors(t, f)
	for range filesKept {
		f.rotateAfter = time.Time{}
		write()
	}
	text, err := os.ReadFile(f.path)
	must(t, err)
	if after := predecessors(t, f); !maps.Equal(before, after) || bytes.Count(text, []byte("\n")) != filesKept+1 || f.overgrown.Load() == nil {
		t.Fatalf("the file has %q, its predecessors are %v, and its error is %v", text, after, f.rotateErr)
	}
	repair()
	f.rotateAfter = time.Time{}
	write()
	write()
	if after := predecessors(t, f); after[1] == before[1] || f.overgrown.Load() != nil {
		t.Errorf("after the repair, the predecessors are %v, and the error is %v", after, f.rotateErr)
	}
}

func TestFailedRotationLosesNothing(t *testing.T) {
	f, write := fullFiles(t)
	must(t, os.Mkdir(f.name(filesKept), 0o700))
	checkFailedRotation(t, f, write, func() { must(t, os.Remove(f.name(filesKept))) })
}
