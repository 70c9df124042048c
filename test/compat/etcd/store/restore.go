package store

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// Etcdutl builds etcdutl, etcd's tool for data files, and returns its path.
func Etcdutl(ctx context.Context) (path string, err error) {
	return program{name: "etcdutl", module: "bench/etcd", pkg: "go.etcd.io/etcd/etcdutl/v3"}.build(ctx)
}

// Kvcli builds kvcli and returns its path.
func Kvcli(ctx context.Context) (path string, err error) {
	return program{name: "kvcli", module: ".", pkg: "./cmd/kvcli"}.build(ctx)
}

// Peer returns the address at which other nodes and kvd's native clients reach the member.
func (m *Member) Peer() string { return m.peer }

// Restore replaces the data of a single-member etcd cluster with a snapshot, and restarts it.
func (s *Store) Restore(ctx context.Context, snapshot string) error {
	path, err := Etcdutl(ctx)
	if err != nil {
		return err
	}
	m := s.Members[0]
	m.Kill()
	if err := os.RemoveAll(m.dir); err != nil {
		return err
	}
	peer := "http://" + m.peer
	cmd := exec.CommandContext(ctx, path, "snapshot", "restore", snapshot, "--data-dir", m.dir, "--name", m.Name, "--initial-cluster", m.Name+"="+peer, "--initial-advertise-peer-urls", peer)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("etcdutl: %w\n%s", err, out)
	}
	return m.Restart(ctx)
}
