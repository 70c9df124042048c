package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// FirstRelease is the commit of the first release, whose stored formats must remain readable.
const FirstRelease = "dce36af3ff1c8ab5f0ca98ee6d47671d8e9de62a"

// SecondRelease is the commit of the second release, which speaks cluster version 8.
const SecondRelease = "0368116c188b4dbe422bea1996f5d61f1f876489"

// ThirdRelease is the commit of the third release, which speaks cluster version 9.
const ThirdRelease = "608f5775e3cf262ca4e4570b9edb83674f0de7ac"

// FourthRelease is the commit of the fourth release, which speaks cluster version 10.
const FourthRelease = "b37721ac8c2606bc7c97b62f4e7e5fc7b13d3979"

// FifthRelease is the commit of the fifth release, which speaks cluster version 11.
const FifthRelease = "8b734c3d644e85dc3e1bf73e142993278ae162af"

// SixthRelease is the commit of the sixth release, which speaks cluster version 12.
const SixthRelease = "31db806d87ccbd0a5fdef32b29d95c836eef4f52"

const modulePath = "github.com/kvd-db/kvd"

// BuildReleased builds the binaries of a released commit. It gets the source from ReleasedSource.
func BuildReleased(t testing.TB, commit string) Binaries {
	t.Helper()
	skipIfShort(t)
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("kvd-released-%d-%.12s-%s", os.Getuid(), commit, buildTags))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	unlock, err := lock(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()
	b := binariesIn(dir)
	if _, err := os.Stat(b.KVCLI); err == nil { // kvcli is built last
		return b
	}
	source := ReleasedSource(t, commit)
	for _, binary := range []string{b.KVD, b.KVCLI} {
		cmd := exec.Command("go", "build", "-mod=readonly", "-tags", buildTags, "-o", binary, "./cmd/"+filepath.Base(binary))
		cmd.Dir = source
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("building commit %.12s: %v\n%s", commit, err, out)
		}
	}
	return b
}

// ReleasedSource returns a directory with the source tree of a commit. A full clone must have the
// commit. In a shallow clone or a source archive, ReleasedSource downloads that module version, and
// skips the test if that fails.
func ReleasedSource(t testing.TB, commit string) string {
	t.Helper()
	root, err := Root()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	archive := filepath.Join(dir, "tree.tar")
	if _, err = output(root, "git", "archive", "-o", archive, commit); err == nil {
		_, err = output(dir, "tar", "-xf", archive)
	} else if lacksHistory(root) {
		if dir, err = download(dir, commit); err != nil {
			t.Skipf("commit %.12s cannot be downloaded, so the test needs a full clone: %v", commit, err)
		}
	}
	if err != nil {
		t.Fatalf("extracting commit %.12s: %v", commit, err)
	}
	return dir
}

// lacksHistory reports whether root is a shallow clone, or no clone at all.
func lacksHistory(root string) bool {
	_, err := os.Stat(filepath.Join(root, ".git"))
	shallow, _ := output(root, "git", "rev-parse", "--is-shallow-repository") // empty if Git fails
	return errors.Is(err, os.ErrNotExist) || shallow == "true"
}

// download returns the directory of a commit in the module cache. dir must be outside any module.
func download(dir, commit string) (string, error) {
	said, err := output(dir, "go", "mod", "download", "-json", modulePath+"@"+commit)
	var module struct{ Dir, Error string }
	if json.Unmarshal([]byte(said), &module) == nil && module.Error != "" {
		return "", errors.New(module.Error)
	}
	return module.Dir, err
}

func output(dir, program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
