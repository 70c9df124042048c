// Command controlplane demonstrates kvd as the store of a Kubernetes control plane. It starts three
// kvd nodes and points the Kubernetes storage layer (k8s.io/apiserver) at them instead of etcd. It
// then acts like an API server: it creates pods, updates them concurrently, lists and watches them.
// During this load it kills the leading node.
//
//	writers ──► Kubernetes storage layer ──► etcd's client ──► three kvd nodes, one of them killed
//	watcher ◄──
//
// Each update increments the writer's own counter in the pod. This exposes lost and duplicated
// updates, as well as missing and duplicated watch events. The command prints a short summary, and
// exits with code 0 only if nothing was lost.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/klog/v2"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

func main() {
	klog.SetLogger(logr.Discard()) // its messages duplicate the returned errors
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "controlplane:", err)
		os.Exit(1)
	}
}

// say prints a progress line.
func say(format string, args ...any) { fmt.Printf(format+"\n", args...) }

func run(ctx context.Context) error {
	kind, err := store.Chosen()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "kvd-control-plane-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	members, err := store.Start(ctx, store.Options{Kind: kind, Dir: dir})
	if err != nil {
		return err
	}
	defer members.Stop()
	say("three nodes of %s serve etcd's API; Kubernetes' storage layer keeps pods in them", kind)
	p, err := openPlane(members, members.Endpoints())
	if err != nil {
		return err
	}
	defer p.close()
	return p.show(ctx)
}

// show runs the demonstration and verifies its results.
func (p *plane) show(ctx context.Context) error {
	const showMax = 2 * time.Minute
	ctx, cancel := context.WithTimeoutCause(ctx, showMax, errors.New("it takes too long"))
	defer cancel()
	w, watched, err := p.startWatch(ctx)
	if err != nil {
		return err
	}
	if err := p.create(ctx); err != nil {
		return err
	}
	say("created %d pods", pods)
	if err := p.updateWhileKilling(ctx); err != nil {
		return err
	}
	say("%d writers have updated them %d times; the slowest update took %s", writers, p.updates.Load(), slices.Max(p.slowest[:]).Round(time.Millisecond))
	last, err := p.compare(ctx)
	if err != nil {
		return err
	}
	say("a list has all pods, and in them every update, once")
	w.last <- last
	if err := <-watched; err != nil {
		return err
	}
	say("a watch has told of all %d changes, once and in order", w.changes)
	say("nothing was lost")
	return nil
}
