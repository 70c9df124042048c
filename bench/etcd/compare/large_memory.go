package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kvd-db/kvd/internal/units"
)

// sharedBuffers returns the setting that gives PostgreSQL as much memory as kvd takes for its cache and its
// two memtables. A limit of 0 selects kvd's default.
func (s settings) sharedBuffers(ctx context.Context, limit int64) (string, error) {
	args := append([]string{"config", "print", "--output", "json"}, strings.Fields(s.kvdFlags)...)
	if limit > 0 {
		args = append(args, "--memory-limit", fmt.Sprint(limit))
	}
	out, err := exec.CommandContext(ctx, s.kvd, args...).Output()
	if err != nil {
		return "", fmt.Errorf("asking kvd for its cache sizes: %w", err)
	}
	var sum int64
	for line := range bytes.Lines(out) {
		var setting struct{ Key, Value string }
		if err := json.Unmarshal(line, &setting); err != nil {
			return "", err
		}
		if count := map[string]int64{"cache-bytes": 1, "memtable-bytes": 2}[setting.Key]; count > 0 {
			size, err := units.ParseBytes(setting.Value)
			if err != nil {
				return "", err
			}
			sum += count * size
		}
	}
	return fmt.Sprintf("shared_buffers=%dMB", sum>>20), nil
}

// newMemoryGroup creates a control group whose limit includes the page cache. The caller must remove its
// directory, which is also returned with some errors.
func newMemoryGroup(limit int64) (string, error) {
	memberships, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	base, file := cgroupMount, "memory.max"
	for line := range strings.Lines(string(memberships)) {
		if _, own, version1 := strings.Cut(strings.TrimSpace(line), ":memory:"); version1 {
			base, file = filepath.Join(cgroupMount, "memory", own), "memory.limit_in_bytes"
		}
	}
	dir, err := os.MkdirTemp(base, "kvd-memory-")
	if err != nil {
		return "", err
	}
	return dir, setGroup(dir, file, limit)
}

// restartWithin restarts a loaded side with a memory limit for each server.
func (d *benchmark) restartWithin(ctx context.Context, c contender, limit int64) error {
	started, _, err := d.turn(ctx, c)
	if err != nil {
		return err
	}
	s := started.(bulkLoader)
	if err := s.tidy(ctx); err != nil {
		return err
	}
	buffers, err := d.sharedBuffers(ctx, limit)
	if err != nil {
		return err
	}
	s.stop()
	writeBack()
	for _, p := range s.processes().processes {
		if c.side == "postgres" {
			p.args = append(p.args, "-c", buffers)
		}
		if err := d.limitMemory(p, limit); err != nil {
			return fmt.Errorf("a memory limit needs Linux, root, and the memory controller: %w", err)
		}
	}
	if err := s.connect(ctx); err != nil {
		return err
	}
	_, err = awaitSettled(ctx, s.processes())
	return err
}

// limitMemory gives a stopped server its own control group. It evicts the server's files from the page
// cache, because pages that another group has loaded would not count.
func (d *benchmark) limitMemory(p *process, limit int64) error {
	group, err := newMemoryGroup(limit)
	if group != "" {
		d.memoryGroups = append(d.memoryGroups, group)
	}
	if err != nil {
		return err
	}
	if p.as != nil { // only root can enter the group, so the user changes afterwards
		user := []string{"--reuid", fmt.Sprint(p.as.Uid), "--regid", fmt.Sprint(p.as.Gid), "--clear-groups", "--pdeathsig", "keep", p.path}
		p.path, p.args, p.as = "setpriv", append(user, p.args...), nil
	}
	p.startIn(group)
	return filepath.WalkDir(filepath.Join(d.dir, p.name), func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(evict(f), f.Close())
	})
}
