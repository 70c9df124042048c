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
	"github.com/kvd-db/kvd/bench/machine"
	"github.com/kvd-db/kvd/host/child"
)

// How long a process may take to serve after its start, and to end after SIGTERM.
const (
	startMax = time.Minute
	stopMax  = 15 * time.Second
)

// process is one server, and what it needs to be started again.
type process struct {
	name    string
	path    string
	args    []string
	logPath string
	serves  func(line string) bool // tells the line by which it says that it serves; nil: as kvd and etcdnode say it
	family  bool                   // it works in children, which are suspended and resumed with it
	as      *syscall.Credential
	syncs   slowSyncs
	nice    int
	host    *lab.Host      // where it runs; nil: where this program does
	child   *child.Process // the newest run; nil before the first one
}

// attributes keep a Ctrl-C of the terminal away from a server: the driver stops them in its own order.
func attributes(as *syscall.Credential) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Credential: as}
}

func (p *process) pid() int { return p.child.PID() }

// start begins the process; waitReady waits until it serves.
func (p *process) start() error {
	cmd := p.command()
	cmd.SysProcAttr = attributes(p.as)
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

// waitReady returns the ready line.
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

// cluster is the processes of one side.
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

// start begins all processes and gives their ready lines.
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

// signal tells the process, and its children where they would not learn of it: a parent that is stopped makes no
// more of them, and one that goes on finds all at work.
func (p *process) signal(s syscall.Signal) {
	own := func() { _ = p.child.Signal(s) } // checkAlive tells of one that is gone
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

// suspend stops the clocks of all processes.
func (c *cluster) suspend() {
	c.signal(syscall.SIGSTOP)
	c.suspended = true
}

// resume lets them go on.
func (c *cluster) resume() {
	c.signal(syscall.SIGCONT)
	c.suspended = false
}

// checkAlive says which process has ended that should not have.
func (c *cluster) checkAlive() error {
	var errs []error
	for _, p := range c.processes {
		if !p.child.Running() {
			errs = append(errs, fmt.Errorf("%s has ended: %s", p.name, lastLine(p.logPath)))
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
