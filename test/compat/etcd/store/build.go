package store

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// BinariesVariable is the environment variable that names a directory of prebuilt binaries to test.
const BinariesVariable = "KVD_TEST_BINARIES"

// program names a binary that tests run, and the module and package from which it is built.
type program struct{ name, module, pkg string }

// Etcdctl builds etcdctl at the version in go.mod and returns its path.
func Etcdctl(ctx context.Context) (path string, err error) {
	return program{name: "etcdctl", module: "test/compat/etcd", pkg: "go.etcd.io/etcd/etcdctl/v3"}.build(ctx)
}

// build returns the program's path. Go's build cache makes a second build quick.
func (p program) build(ctx context.Context) (path string, err error) {
	if dir := os.Getenv(BinariesVariable); dir != "" {
		return filepath.Join(dir, p.name), nil
	}
	root, err := root(ctx)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("kvd-test-etcd-%d-%08x", os.Getuid(), crc32.ChecksumIEEE([]byte(root))))
	path = filepath.Join(dir, p.name)
	cmd := exec.CommandContext(ctx, "go", "build", "-o", path, p.pkg)
	cmd.Dir = filepath.Join(root, p.module)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", p.name, err, out)
	}
	return path, nil
}

// root returns the directory of kvd's main module.
func root(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/kvd-db/kvd").Output()
	if err != nil {
		return "", fmt.Errorf("finding kvd's module: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}
