package cluster

import (
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
)

// process is one run of kvd.
type process struct {
	*child.Process
	asked atomic.Bool // the test expects the process to exit
}

// launch starts kvd and appends its standard error to the file at logPath.
func launch(binary string, args, env []string, logPath string) (*process, error) {
	cmd := exec.Command(binary, args...)
	cmd.Env = append(Environment(), env...)
	started, err := child.Start(cmd, child.Options{Log: logPath})
	return &process{Process: started}, err
}

// kill marks the exit as expected and kills the process, even if it is suspended.
func (p *process) kill() {
	p.asked.Store(true)
	p.Kill()
}

// FreeAddresses returns n unused loopback addresses.
func FreeAddresses(t testing.TB, n int) []string {
	t.Helper()
	free, err := child.FreeAddresses(n)
	if err != nil {
		t.Fatal(err)
	}
	return free
}
