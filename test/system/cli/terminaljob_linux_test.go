package cli

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// startOnTerminal runs a program as the leader of a session with a terminal.
func startOnTerminal(t *testing.T, c *cluster.Cluster, program string, args ...string) *prompt {
	master, slave := openTerminal(t)
	defer slave.Close()
	p := &prompt{t: t, master: master, cmd: exec.CommandContext(t.Context(), program, args...)}
	p.cmd.Env = append(cluster.Environment(), "TERM=dumb", "PS1=sh> ", "ENV=", "KVD_TARGET="+c.Target(), "kvcli="+c.Binaries.KVCLI)
	p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr = slave, slave, slave
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = p.cmd.Wait(), master.Close() })
	return p
}

// TestJobKeepsItsTerminal has a job answer each line, so that its output differs from the echo.
func TestJobKeepsItsTerminal(t *testing.T) {
	pidFile := filepath.Join(t.TempDir(), "pid")
	answer := `echo $$ >` + pidFile + `; while read x; do echo "<$x>"; done`
	c := cluster.Start(t, 1)
	p := startOnTerminal(t, c, "sh", "-i")
	// The shell prompts once kvcli has stopped. Until the job has stopped too, its read can take a key.
	suspend := func() {
		p.press("\x1a", "Stopped", "sh> ")
		c.Eventually(t, "the job has stopped", func() error {
			pid, _ := os.ReadFile(pidFile) // without it, the next read fails
			status, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/status")
			if err == nil && !strings.Contains(string(status), "(stopped)") {
				err = errors.New("it still runs")
			}
			return err
		})
	}
	p.press("", "sh> ")
	p.press(`$kvcli lock a --ttl 1m -- sh -c 'sleep 120 & `+answer+"'\rone\r", "<one>")
	suspend()
	p.press("fg\rtwo\r", "<two>")
	p.press("\x03", "sh> ")
	p.press("echo code=$?\r", "code=130")
	c.MustCLI(t, "lock", "a", "--wait", "30s", "--", "true") // it was released, and has not expired

	// The job reads /dev/tty, and the next program in the pipeline can still read it afterwards.
	p.press(`$kvcli lock b -- sh -c 'read x </dev/tty; echo $x' </dev/null | (read y; echo "<$y>"; read z </dev/tty; echo "<$z>")`+"\rthree\r", "<three>")
	p.press("four\r", "<four>", "sh> ")

	// A job that stays suspended loses its lock, and does not continue.
	p.press(`$kvcli lock c --ttl 4s -- sh -c '`+answer+"'\rfive\r", "<five>")
	suspend()
	c.MustCLI(t, "lock", "c", "--", "true")
	p.press("fg; echo code=$?\r", "was lost", "code=3")

	// Without a shell that could resume the job, Ctrl-Z is ignored.
	p = startOnTerminal(t, c, c.Binaries.KVCLI, "lock", "d", "--", "sh", "-c", answer)
	p.press("six\r", "<six>")
	p.press("\x1a", "^Z")
	p.press("seven\r", "<seven>")
	p.press("\x04")
	if err := p.cmd.Wait(); err != nil {
		t.Error(err)
	}
}
