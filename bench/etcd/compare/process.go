package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/bench/lab"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/load/machine"
)

// Timeouts for a process to become ready after starting, and to exit after SIGTERM.
const (
	startMax = time.Minute
	stopMax  = 15 * time.Second
)

// process is a server process, with the configuration needed to restart it.
type process struct {
	name    string
	path    string
	args    []string
	env     []string // additional environment variables
	logPath string
	serves  func(line string) bool // matches the ready line; nil for kvd and etcdnode
	family  bool                   // suspend and resume its child processes too
	as      *syscall.Credential
	syncs   slowSyncs
	nice    int
	group   string         // directory of its control group, if it has one
	host    *lab.Host      // nil means the host of this program
	child   *child.Process // the latest run; nil before the first start
}

// attributes puts a server in its own process group, so that Ctrl-C does not reach it and the
// driver controls the shutdown order.
func attributes(as *syscall.Credential) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Credential: as}
}

func (p *process) pid() int { return p.child.PID() }

// start starts the process without waiting for it to become ready.
func (p *process) start() error {
	cmd := p.command()
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), p.env...), attributes(p.as)
	start := func() error {
		started, err := child.Start(cmd, child.Options{Log: p.logPath, Serves: p.serves})
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		p.child = started
		return nil
	}
	if p.host == nil {
		return start()
	}
	return p.host.Do(start)
}

// waitReady waits until the process is serving and returns its ready line.
func (p *process) waitReady(ctx context.Context) (string, error) {
	line, err := p.child.WaitReady(ctx, startMax)
	switch {
	case err == nil, ctx.Err() != nil:
		return line, err
	case errors.Is(err, child.ErrEnded):
		return "", fmt.Errorf("%s %w: %s", p.name, err, lastLine(p.logPath))
	default:
		return "", fmt.Errorf("%s %w: see %s", p.name, err, p.logPath)
	}
}

func lastLine(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return lines[len(lines)-1]
}

// cluster holds the processes of one side.
type cluster struct {
	side      string
	processes []*process
	suspended bool
}

func (c *cluster) pids() []int {
	var pids []int
	for _, p := range c.processes {
		pids = append(pids, p.pid())
	}
	return pids
}

// start starts all processes and returns their ready lines.
func (c *cluster) start(ctx context.Context) ([]string, error) {
	for _, p := range c.processes {
		if err := p.start(); err != nil {
			return nil, err
		}
	}
	var lines []string
	for _, p := range c.processes {
		line, err := p.waitReady(ctx)
		if err != nil {
			return nil, err
		}
		lines = append(lines, line)
	}
	return lines, nil
}

func (c *cluster) signal(s syscall.Signal) {
	for _, p := range c.processes {
		if p.child != nil {
			p.signal(s)
		}
	}
}

// signal sends s to the process. If p.family is set, SIGSTOP and SIGCONT also go to its children.
// The parent is stopped first, so that it forks no more children, and resumed last, so that it
// finds them all running.
func (p *process) signal(s syscall.Signal) {
	own := func() { _ = p.child.Signal(s) } // checkAlive reports a process that has exited
	children := func() {
		if !p.family || !p.child.Running() {
			return
		}
		for _, pid := range machine.ChildrenOf(p.pid()) {
			_ = syscall.Kill(pid, s)
		}
	}
	switch s {
	case syscall.SIGSTOP:
		own()
		children()
	case syscall.SIGCONT:
		children()
		own()
	default:
		own()
	}
}

func (c *cluster) suspend() {
	c.signal(syscall.SIGSTOP)
	c.suspended = true
}

func (c *cluster) resume() {
	c.signal(syscall.SIGCONT)
	c.suspended = false
}

// checkAlive returns an error that names each process that has exited.
func (c *cluster) checkAlive() error {
	var errs []error
	for _, p := range c.processes {
		if !p.child.Running() {
			errs = append(errs, fmt.Errorf("%s has exited: %s", p.name, lastLine(p.logPath)))
		}
	}
	return errors.Join(errs...)
}

// stop asks all processes to stop, and kills those that do not.
func (c *cluster) stop() {
	c.resume()
	var all []*child.Process
	for _, p := range c.processes {
		all = append(all, p.child)
	}
	child.Stop(stopMax, all...)
}
