// Command same checks that the simulator behaves identically in the working tree and in an earlier
// commit. A run's digest covers every event and the bytes of every message, so a pure refactoring
// leaves it unchanged. Run it from the module root:
//
//	go run ./test/checkers/same COMMIT [SEEDS]
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"

	"github.com/kvd-db/kvd/internal/sim"
)

func main() {
	if len(os.Args) < 2 || len(os.Args) > 3 {
		fmt.Fprintln(os.Stderr, "usage: same COMMIT [SEEDS]")
		os.Exit(2)
	}
	seeds := "1"
	if len(os.Args) == 3 {
		seeds = os.Args[2]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1], seeds); err != nil {
		fmt.Fprintln(os.Stderr, "same:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, commit, seeds string) error {
	if _, err := strconv.ParseUint(seeds, 10, 31); err != nil {
		return fmt.Errorf("the number of seeds: %w", err)
	}
	dir, err := os.MkdirTemp("", "kvd-same-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tree, before, now := filepath.Join(dir, "tree"), filepath.Join(dir, "before"), filepath.Join(dir, "now")
	if err := command(ctx, ".", "git", "worktree", "add", "--detach", "--quiet", tree, commit); err != nil {
		return err
	}
	defer func() { _ = command(context.WithoutCancel(ctx), ".", "git", "worktree", "remove", "--force", tree) }()
	for binary, source := range map[string]string{before: tree, now: "."} {
		if err := command(ctx, source, "go", "build", "-trimpath", "-buildvcs=false", "-o", binary, "./cmd/kvd"); err != nil {
			return err
		}
	}
	if n := compare(ctx, before, now, seeds); n > 0 {
		return fmt.Errorf("%d of %d scenarios differ: --trace FILE of both shows where", n, len(sim.Names()))
	}
	return nil
}

func command(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	return cmd.Run()
}

// compare runs all scenarios with both binaries, in parallel, and counts those that differ.
func compare(ctx context.Context, before, now, seeds string) (differ int) {
	names := make(chan string)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range runtime.NumCPU() {
		wg.Go(func() {
			for name := range names {
				verdict := "same"
				a, errA := output(ctx, before, name, seeds)
				b, errB := output(ctx, now, name, seeds)
				if !bytes.Equal(a, b) || errors.Join(errA, errB) != nil {
					verdict = fmt.Sprintf("DIFFERENT (%v, %v)\n%s%s", errA, errB, a, b)
				}
				mu.Lock()
				if verdict != "same" {
					differ++
				}
				fmt.Println(name, verdict)
				mu.Unlock()
			}
		})
	}
	for _, name := range sim.Names() {
		names <- name
	}
	close(names)
	wg.Wait()
	return differ
}

func output(ctx context.Context, binary, scenario, seeds string) ([]byte, error) {
	return exec.CommandContext(ctx, binary, "sim", "--scenario", scenario, "--seeds", seeds).Output()
}
