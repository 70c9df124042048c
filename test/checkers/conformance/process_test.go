package conformance

import (
	"bufio"
	"cmp"
	"io"
	"os/exec"
	"syscall"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// process is a client process, which ends with its program at the latest.
type process struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines *bufio.Scanner // standard output and standard error
}

// start runs a command with the program's cluster and login in its environment.
func (p *program) start(name string, args ...string) *process {
	cmd := exec.CommandContext(p.ctx, name, args...)
	cmd.Env = append(cluster.Environment(), "KVD_TARGET="+cmp.Or(p.cluster.Entrance, p.cluster.Target()))
	for name, value := range map[string]string{"KVD_CERTS": p.login.certs, "KVD_TOKEN": p.login.token} {
		if value != "" {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	child.EndWithParent(cmd, syscall.SIGKILL)
	in, err := cmd.StdinPipe()
	p.must(err)
	out, err := cmd.StdoutPipe()
	p.must(err)
	cmd.Stderr = cmd.Stdout
	p.must(cmd.Start())
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 64<<20)
	return &process{cmd, in, lines}
}

// wait returns the exit code of a process whose output has been read.
func (c *process) wait() int {
	_ = c.cmd.Wait() // the exit code tells
	return c.cmd.ProcessState.ExitCode()
}

func (c *process) close() {
	_ = c.cmd.Process.Kill() // it may have ended
	c.wait()
}
