// Command storagetests runs the unmodified tests of the Kubernetes storage layer,
// k8s.io/apiserver/pkg/storage/etcd3. It passes its arguments to `go test`.
//
//	storagetests ─► three kvd nodes that serve a few hundred empty keyspaces, each as a separate etcd
//	     └───────► go test k8s.io/apiserver/pkg/storage/etcd3 ─► package embed gives each test a keyspace
//
// With KVD_TEST_STORE=etcd, each test starts three members of real etcd instead, which takes
// longer.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, os.Args[1:])
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(exit.ExitCode())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "storagetests:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	kind, err := store.Chosen()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", append(append([]string{"test", "-count=1", "-timeout=30m"}, args...), "k8s.io/apiserver/pkg/storage/etcd3")...)
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, os.Environ()
	child.EndWithParent(cmd, syscall.SIGKILL)
	if kind == store.Etcd {
		return cmd.Run()
	}
	dir, err := os.MkdirTemp("", "kvd-kubernetes-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	const spaces = 200 // more than the tests use
	s, err := store.Start(ctx, store.Options{Kind: kind, Dir: dir, Spaces: spaces, Progress: time.Second})
	if err != nil {
		return err
	}
	defer s.Stop()
	var list strings.Builder
	for i := range spaces {
		fmt.Fprintln(&list, strings.Join(s.Space(i), ","))
	}
	path := filepath.Join(dir, "spaces")
	if err := os.WriteFile(path, []byte(list.String()), 0o600); err != nil {
		return err
	}
	cmd.Env = append(cmd.Env, embed.SpacesVariable+"="+path)
	return cmd.Run()
}
