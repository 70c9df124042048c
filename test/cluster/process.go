package cluster

import (
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/host/child"
)

// process is one run of kvd.
type process struct {
	*child.Process
	asked atomic.Bool // somebody meant it to end, or waits for it to
}

// launch starts kvd; what it says is appended to the file at logPath.
func launch(binary string, args, env []string, logPath string) (*process, error) {
	cmd := exec.Command(binary, args...)
	cmd.Env = append(Environment(), env...)
	started, err := child.Start(cmd, child.Options{Log: logPath})
	return &process{Process: started}, err
}

// kill ends the process without warning, even a suspended one.
func (p *process) kill() {
	p.asked.Store(true)
	p.Kill()
}

// FreeAddresses are n addresses on the loopback interface on which nobody listens.
func FreeAddresses(t testing.TB, n int) []string {
	t.Helper()
	free, err := child.FreeAddresses(n)
	if err != nil {
		t.Fatal(err)
	}
	return free
}
