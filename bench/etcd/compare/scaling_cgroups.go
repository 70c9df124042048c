package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	cgroupMount = "/sys/fs/cgroup"
	// quotaPeriod is the scheduling period in µs. With the kernel's default of 100 ms, a small quota
	// resembles a machine that freezes, rather than a slow one.
	quotaPeriod = 20_000
	// quotaMin is the kernel's smallest quota, 1 ms per period, in CPUs.
	quotaMin = 1000.0 / quotaPeriod
)

// cpuGroups is a new control group with a child for this process and one for each server. It has the
// highest CPU weight, so that other programs disturb the measurement little.
type cpuGroups struct {
	version1 bool
	home     string   // the group that this process came from
	created  []string // the parent comes first
}

// findGroups returns the directory in which to create the parent, given /proc/self/cgroup. In
// version 2, only the root can have both processes and children with CPU limits.
func findGroups(mount, memberships string) (g *cpuGroups, base string) {
	g = &cpuGroups{home: mount}
	for line := range strings.Lines(memberships) {
		switch f := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(f) < 3:
		case slices.Contains(strings.Split(f[1], ","), "cpu"):
			base = filepath.Join(mount, "cpu", f[2])
			return &cpuGroups{version1: true, home: base}, base
		case f[1] == "":
			g.home = filepath.Join(mount, f[2])
		}
	}
	return g, mount
}

// openGroups creates the parent, and moves this process below it. The caller must call close.
func openGroups() (*cpuGroups, error) {
	memberships, err := os.ReadFile("/proc/self/cgroup")
	g, base := findGroups(cgroupMount, string(memberships))
	if err == nil {
		err = g.create(base)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("CPU quotas need Linux, root, and the cpu controller enabled in %s: %w", base, err), g.close())
	}
	return g, nil
}

func (g *cpuGroups) create(base string) error {
	parent, err := os.MkdirTemp(base, "kvd-scaling-")
	if err != nil {
		return err
	}
	if g.created = []string{parent}; g.version1 {
		err = setGroup(parent, "cpu.shares", 262144)
	} else {
		err = errors.Join(setGroup(parent, "cpu.weight", 10000), setGroup(parent, "cgroup.subtree_control", "+cpu"))
	}
	if err != nil {
		return err
	}
	own, err := g.add(0)
	if err != nil {
		return err
	}
	return setGroup(own, "cgroup.procs", os.Getpid())
}

func setGroup(dir, file string, value any) error {
	return os.WriteFile(filepath.Join(dir, file), fmt.Append(nil, value), 0o644)
}

// add creates a child with a limit, and returns its directory.
func (g *cpuGroups) add(cpus float64) (string, error) {
	dir := filepath.Join(g.created[0], fmt.Sprint(len(g.created)))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", err
	}
	g.created = append(g.created, dir)
	return dir, g.limit(dir, cpus)
}

// limit sets a child's quota. 0 removes it.
func (g *cpuGroups) limit(dir string, cpus float64) error {
	quota := fmt.Sprintf("%.0f", cpus*quotaPeriod)
	switch {
	case cpus == 0 && g.version1:
		quota = "-1"
	case cpus == 0:
		quota = "max"
	}
	if g.version1 {
		return errors.Join(setGroup(dir, "cpu.cfs_period_us", quotaPeriod), setGroup(dir, "cpu.cfs_quota_us", quota))
	}
	return setGroup(dir, "cpu.max", fmt.Sprint(quota, " ", quotaPeriod))
}

// confine makes a process start in a new child, so that it sees its limit from the beginning.
func (g *cpuGroups) confine(p *process, cpus float64) error {
	group, err := g.add(cpus)
	p.startIn(group)
	return err
}

// startIn makes a process enter a control group before it runs its program.
func (p *process) startIn(group string) {
	p.group = group
	p.path, p.args = "sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, p.group, p.path}, p.args...)
}

// close returns this process to its group, and removes the new groups. The servers must have exited.
func (g *cpuGroups) close() error {
	if len(g.created) == 0 {
		return nil
	}
	err := setGroup(g.home, "cgroup.procs", os.Getpid())
	for _, dir := range slices.Backward(g.created) {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}
