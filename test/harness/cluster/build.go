package cluster

import (
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// Binaries are the programs under test.
type Binaries struct {
	Dir        string // the directory that contains both
	KVD, KVCLI string
}

// BinariesVariable is the environment variable that names a directory of prebuilt binaries to test.
const BinariesVariable = "KVD_TEST_BINARIES"

// Build builds the binaries from the test's source tree, once per process. Test processes share the
// output directory, so later builds find the binaries up to date. With -short, Build skips the
// test.
func Build(t testing.TB) Binaries {
	t.Helper()
	skipIfShort(t)
	b, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// skipIfShort skips the test with -short. Every test that uses this package starts processes, which
// is slow.
func skipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("it starts processes")
	}
}

func binariesIn(dir string) Binaries {
	return Binaries{Dir: dir, KVD: filepath.Join(dir, "kvd"), KVCLI: filepath.Join(dir, "kvcli")}
}

var build = sync.OnceValues(func() (Binaries, error) {
	if dir := os.Getenv(BinariesVariable); dir != "" {
		return binariesIn(dir), nil
	}
	root, err := Root()
	if err != nil {
		return Binaries{}, err
	}
	name := fmt.Sprintf("kvd-test-%d-%08x", os.Getuid(), crc32.ChecksumIEEE([]byte(root+" "+buildTags)))
	dir := filepath.Join(os.TempDir(), name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Binaries{}, err
	}
	unlock, err := lock(filepath.Join(dir, "lock"))
	if err != nil {
		return Binaries{}, err
	}
	defer unlock()
	cmd := exec.Command("go", "build", "-tags", buildTags, "-o", dir+string(filepath.Separator), "./cmd/kvd", "./cmd/kvcli")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return Binaries{}, fmt.Errorf("building kvd and kvcli: %w\n%s", err, out)
	}
	return binariesIn(dir), nil
})

// Root returns the module's root directory.
func Root() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOMOD: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(out))), nil
}

// Environment returns this process's environment without the variables that affect kvd and kvcli.
func Environment() []string { return slices.DeleteFunc(os.Environ(), testenv.IsSetting) }

func init() {
	testenv.RestoreSignals()
	testenv.IsolateAWS()
}
