package load

import (
	"bufio"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
)

// A server's CPU time includes both its running and its exited children.
func TestServerCPU(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test reads /proc")
	}
	const spin = "i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done"
	c := exec.Command("/bin/sh", "-c", "exec 3<&0; ("+spin+"); ("+spin+"; echo spun; read x <&3) & wait")
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Wait() }()
	defer in.Close()
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("%q, %v", line, err)
	}
	pid := c.Process.Pid
	alone, err := machine.ReadProcess(pid)
	if err != nil {
		t.Fatal(err)
	}
	// The shell's own counters include an exited child, but not a running child.
	cpu, count := serverCPU([]int{pid, 1 << 30})
	if alone.ReapedCPU == 0 || cpu <= alone.CPU+alone.ReapedCPU || count != 1 {
		t.Errorf("%v of %d processes; the shell alone has %+v", cpu, count, alone)
	}
	if twice, _ := serverCPU([]int{pid, pid}); twice >= 2*cpu {
		t.Errorf("a process that is listed twice has used %v instead of %v", twice, cpu)
	}
}

// The CPU time of the simulated network counts neither as server time nor as "others".
func TestOthers(t *testing.T) {
	span := usageSpan{first: &Usage{}, last: &Usage{
		MachineTotal: 20 * time.Second, MachineBusy: 10 * time.Second,
		ServerCPU: 3 * time.Second, OwnCPU: time.Second, CarrierCPU: 4 * time.Second,
	}}
	if r := span.resources(1); r.OthersPercent != 10 || r.ServerCPUMicrosOp != 0 {
		t.Errorf("of 20 s others have used %v %%, want 10 %%; %+v", r.OthersPercent, r)
	}
}
