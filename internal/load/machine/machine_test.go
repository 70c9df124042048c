package machine

import (
	"bufio"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseProcess(t *testing.T) {
	const rest = " S 3 7 7 0 -1 0 0 0 0 0 250 50 30 20 20 0"
	want := Process{State: "S", Parent: 3, CPU: 3 * time.Second, ReapedCPU: 500 * time.Millisecond}
	for _, name := range []string{"kvd", "a b", "a) b) c", "x) R 1 (y", "()"} {
		if got, err := parseProcess("4711 (" + name + ")" + rest + "\n"); err != nil || got != want {
			t.Errorf("a process named %q is %+v, %v; want %+v", name, got, err, want)
		}
	}
	for _, bad := range []string{
		"", "7 (x)", "7 (x) S", "7 (x) S x", "7 (x) S 3 7 7 0 -1 0 0 0 0 0 250 50", "7 (x) S 3 7 7 0 -1 0 0 0 0 0 x 50 30 20", "7 (x) S 3 7 7 0 -1 0 0 0 0 0 250 -1 30 20",
	} {
		if got, err := parseProcess(bad); err == nil {
			t.Errorf("%q was read as %+v", bad, got)
		}
	}
}

func TestParseKiB(t *testing.T) {
	const status = "Name:\tkvd\nVmPeak:\t  9999 kB\nVmRSS:\t    1234 kB\nThreads:\t7\n"
	if got, err := parseKiB(status, "VmRSS"); err != nil || got != 1234<<10 {
		t.Errorf("VmRSS is %d, %v; want %d", got, err, 1234<<10)
	}
	for _, name := range []string{"Threads", "VmSwap", "Name"} {
		if got, err := parseKiB(status, name); err == nil {
			t.Errorf("%s gives %d, want an error", name, got)
		}
	}
	if got := parseField("a : b: c\nmodel name\t: X 1\n", "model name"); got != "X 1" {
		t.Errorf("model name is %q", got)
	}
}

// TestThisMachine reads the real files.
func TestThisMachine(t *testing.T) {
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		t.Skip("no /proc here")
	}
	self := os.Getpid()
	p, err := ReadProcess(self)
	for began := time.Now(); err == nil && p.CPU == 0 && time.Since(began) < time.Minute; { // CPU time is counted in ticks
		p, err = ReadProcess(self)
	}
	if err != nil || p.CPU <= 0 || p.Parent != os.Getppid() {
		t.Errorf("this process is %+v, %v", p, err)
	}
	if _, err := ReadProcess(-1); err == nil {
		t.Error("process -1 can be read")
	}
	if n, err := ResidentBytes(self); err != nil || n < 1<<20 {
		t.Errorf("this process holds %d bytes, %v", n, err)
	}
	if busy, total, err := CPUTime(); err != nil || busy <= 0 || total < busy {
		t.Errorf("all CPUs were busy for %v of %v, %v", busy, total, err)
	}
	if h := ReadHardware(); h.CPUs == 0 || h.MemoryBytes == 0 || h.Kernel == "" {
		t.Errorf("the hardware is %+v", h)
	}
}

func TestChildrenOf(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test reads /proc")
	}
	c := exec.Command("/bin/sh", "-c", "echo started; read x")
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
	defer func() { _ = c.Wait() }() // read fails at the end of its input
	defer in.Close()
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("%q, %v", line, err)
	}
	if children := ChildrenOf(os.Getpid()); !slices.Contains(children, c.Process.Pid) {
		t.Errorf("%v, and no %d", children, c.Process.Pid)
	}
	if children := ChildrenOf(1 << 30); len(children) != 0 {
		t.Errorf("children of nobody: %v", children)
	}
}

func TestDisk(t *testing.T) {
	if p := DiskPath("no-such-device"); p != "" {
		t.Errorf("a device that does not exist is at %s", p)
	}
	entries, err := os.ReadDir("/sys/class/block")
	if err != nil || len(entries) == 0 {
		t.Skip("no block device here")
	}
	name := entries[0].Name()
	p := DiskPath(name)
	if !strings.Contains(p, name) || p != DiskPath("/dev/"+name) {
		t.Fatalf("%s is at %q, /dev/%s at %q", name, p, name, DiskPath("/dev/"+name))
	}
	if _, _, err := DiskCounters(p); err != nil {
		t.Error(err)
	}
}
