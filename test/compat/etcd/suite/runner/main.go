// Command runner runs the tests in etcd's package tests/common, and compares their results with the
// list of exceptions. ../test.sh builds the programs and starts it.
//
//	runner ─► common.test -test.run ^TestX$ ─► etcd (kvd under that name, or real etcd), etcdctl
//
// Each test gets a process of its own, because a test that times out leaves its members running.
// The tests use fixed ports, so they run concurrently only if each can have a network namespace.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// suite holds the settings of a run.
type suite struct {
	bin      string // the directory of common.test, etcd and etcdctl
	fixtures string // the directory of etcd's test certificates
	logs     string
	subtests string // the part of -run from the first slash on
	timeout  time.Duration
	isolated bool
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == insideNamespace {
		exit(enterNamespace(os.Args[2:]))
	}
	var s suite
	flag.StringVar(&s.bin, "bin", "", "`directory` with common.test, etcd and etcdctl")
	flag.StringVar(&s.fixtures, "fixtures", "", "`directory` with the certificates of etcd's tests")
	flag.DurationVar(&s.timeout, "timeout", 15*time.Minute, "time limit for each test")
	list := flag.String("exceptions", "exceptions.txt", "`file` that lists the tests that fail")
	pattern := flag.String("run", "", "run only the tests and subtests that match the `pattern`, as in go test")
	// Many tests allow only ten seconds, including the start of three members, so each needs a CPU.
	jobs := flag.Int("jobs", runtime.NumCPU(), "number of tests that run at once")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	exit(s.run(ctx, *list, *pattern, *jobs))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func (s *suite) run(ctx context.Context, list, pattern string, jobs int) error {
	store := cmp.Or(os.Getenv("KVD_TEST_STORE"), "kvd")
	known, err := readExceptions(list, store)
	if err != nil {
		return err
	}
	tests, err := s.list(pattern)
	if err != nil {
		return err
	}
	if s.isolated = canIsolate(); !s.isolated {
		fmt.Println("network namespaces are not available, so the tests run one at a time")
		jobs = 1
	}
	s.logs = filepath.Join(s.bin, "logs")
	if err := os.MkdirAll(s.logs, 0o755); err != nil {
		return err
	}
	var (
		t     tally
		group sync.WaitGroup
		slots = make(chan struct{}, max(jobs, 1))
	)
	for _, name := range tests {
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		group.Go(func() {
			defer func() { <-slots }()
			t.add(s.runTest(ctx, name), known)
		})
	}
	group.Wait()
	if pattern == "" {
		t.checkNames(known, tests)
	}
	return cmp.Or(t.report(store, s.logs), ctx.Err())
}

// list returns the names of the top-level tests that match the pattern.
func (s *suite) list(pattern string) ([]string, error) {
	top, subtests, nested := strings.Cut(pattern, "/")
	if nested { // without the parentheses, an alternative would select other top-level tests
		s.subtests = "/(" + strings.ReplaceAll(subtests, "/", ")/(") + ")"
	}
	out, err := exec.Command(filepath.Join(s.bin, "common.test"), "-test.list", cmp.Or(top, ".")).Output()
	if err == nil && len(out) == 0 {
		err = fmt.Errorf("none matches %q", top)
	}
	if err != nil {
		return nil, fmt.Errorf("listing the tests: %w", err)
	}
	return strings.Fields(string(out)), nil
}

// runTest runs one top-level test, and keeps its output in the log directory.
func (s *suite) runTest(ctx context.Context, name string) result {
	began := time.Now()
	path := filepath.Join(s.logs, name+".log")
	err := s.execute(ctx, name, path)
	output, _ := os.ReadFile(path) // without output, the test counts as failed
	r := parse(name, string(output), err)
	r.took = time.Since(began)
	return r
}

func (s *suite) execute(ctx context.Context, name, logPath string) error {
	log, err := os.Create(logPath)
	if err != nil {
		return err
	}
	defer log.Close()
	root, err := os.MkdirTemp("", "etcd-suite")
	if err != nil {
		return err
	}
	defer os.RemoveAll(root)
	// The tests create sockets in their working directory, and read files from ../fixtures.
	work := filepath.Join(root, "common")
	if err := cmp.Or(os.Mkdir(work, 0o700), os.Symlink(s.fixtures, filepath.Join(root, "fixtures"))); err != nil {
		return err
	}
	cmd := command(ctx, s.isolated, filepath.Join(s.bin, "common.test"), "-test.v", "-test.run", "^"+name+"$"+s.subtests,
		"-test.timeout", s.timeout.String(), "-bin-dir", s.bin, "-cert-dir", s.fixtures)
	cmd.Dir, cmd.Stdout, cmd.Stderr = work, log, log
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(e string) bool { // settings meant for other programs
		return strings.HasPrefix(e, "KVD_") || strings.HasPrefix(e, "ETCD")
	}), "TMPDIR="+root)
	return cmd.Run()
}
