// Command kubeplane runs a real Kubernetes control plane on kvd, and performs the steps of
// docs/etcd/kubernetes.md on it. `KUBE=DIR ../controlplane.sh` starts it.
//
//	kubeadm ──► certificates and manifests of three hosts, each under a temporary root
//	controller manager, scheduler ──► kube-apiserver ──► three members: kvd etcd, or etcd
//	kubeplane, as kubelet and user ──►
//
// There is no kubelet. The program starts the commands of kubeadm's manifests itself, and reports
// pods as running. It needs fixed ports and addresses outside 127.0.0.0/8, so it runs in a network
// namespace of its own, which has no route to any other network.
//
// With KVD_TEST_STORE=etcd it runs on etcd, and skips the steps that only kvd has.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// insideVariable is set in the environment once the program runs in its namespaces.
const insideVariable = "KUBEPLANE_INSIDE"

func main() {
	p := &plane{onKVD: os.Getenv("KVD_TEST_STORE") != "etcd"}
	flag.StringVar(&p.kubeDir, "kube", "", "`directory` with kubeadm, kube-apiserver, kube-controller-manager and kube-scheduler")
	flag.StringVar(&p.etcdDir, "etcd", "", "`directory` with etcd, etcdctl and etcdutl")
	flag.StringVar(&p.kvdDir, "kvd", "", "`directory` with kvd and kvcli")
	flag.Parse()
	run := p.run
	if os.Getenv(insideVariable) == "" {
		run = enterNamespaces
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "kubeplane:", err)
		os.Exit(1)
	}
}

// enterNamespaces runs this program again in new namespaces. The PID namespace ends all processes
// that the program leaves behind.
func enterNamespaces(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	// kubeadm requires an interface other than the loopback device. The bridge has no ports.
	const setUp = `ip link set lo up && ip link add hosts up type bridge &&
		for i in 1 2 3; do ip address add ` + subnet + `$i/32 dev hosts; done && exec "$@"`
	argv := []string{"--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "--kill-child", "sh", "-c", setUp, "sh", self}
	cmd := exec.CommandContext(ctx, "unshare", append(argv, os.Args[1:]...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), insideVariable+"=1"), os.Stdout, os.Stderr
	return cmd.Run()
}

var begun = time.Now()

func say(format string, args ...any) {
	fmt.Printf("%4.0f s  %s\n", time.Since(begun).Seconds(), fmt.Sprintf(format, args...))
}

func (p *plane) run(ctx context.Context) (err error) {
	if p.dir, err = os.MkdirTemp("", "kvd-kubeplane-"); err != nil {
		return err
	}
	for _, step := range []struct {
		name    string
		run     func(context.Context) error
		kvdOnly bool
	}{
		{"kubeadm init", p.initFirstHost, false},
		{"kubeadm join", p.joinHosts, false},
		{"a rollout while the leader is killed", p.killLeader, false},
		{"health checks and grants", p.enableAuth, false},
		{"backup and restore", p.backUpAndRestore, false},
		{"the way back to etcd", p.returnToEtcd, true},
		{"the move in place", p.moveInPlace, true},
		{"events and leases in keyspaces of their own", p.separateKeyspaces, true},
		{"kubeadm reset", p.resetHosts, false},
	} {
		if step.kvdOnly && os.Getenv("KVD_TEST_STORE") == "etcd" {
			continue
		}
		say("== %s", step.name)
		if err := step.run(ctx); err != nil {
			return fmt.Errorf("%s: %w\nthe logs are in %s", step.name, err, p.dir)
		}
	}
	p.stopComponents()
	p.stopMembers()
	say("all steps have passed")
	return os.RemoveAll(p.dir)
}

// await repeats a check until it succeeds. The limit allows for a machine that is heavily loaded.
func await(ctx context.Context, what string, check func() error) error {
	const limit, pause = 5 * time.Minute, 300 * time.Millisecond
	for end := time.Now().Add(limit); ; time.Sleep(pause) {
		err := check()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(end) {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
	}
}

// inOrder calls functions until one fails.
func inOrder(ctx context.Context, all ...func(context.Context) error) error {
	for _, f := range all {
		if err := f(ctx); err != nil {
			return err
		}
	}
	return nil
}
