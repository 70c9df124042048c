package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// startInShell replaces a shell on a terminal with a command, after setup has run in a directory with a
// FIFO named fifo.
func startInShell(t *testing.T, c *cluster.Cluster, setup, command string) *prompt {
	dir := t.TempDir()
	if err := unix.Mkfifo(filepath.Join(dir, "fifo"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := startOnTerminal(t, c, "sh", "-c", "cd "+dir+"; export KVCLI_HISTORY= TERM=xterm TMPDIR=$PWD; "+setup+"\necho go; exec $kvcli "+command)
	p.press("", "go")
	return p
}

// ends waits for an exit code, and for a terminal with echo and line editing.
func (p *prompt) ends(what string, code int) {
	p.t.Helper()
	defer time.AfterFunc(cluster.Patience, func() { _ = p.cmd.Process.Kill() }).Stop()
	_ = p.cmd.Wait()
	const cooked = unix.ECHO | unix.ICANON | unix.ISIG
	mode, err := unix.IoctlGetTermios(int(p.master.Fd()), unix.TCGETS)
	if got := p.cmd.ProcessState.ExitCode(); got != code || err != nil || mode.Lflag&cooked != cooked {
		p.t.Errorf("%s: %v, want exit code %d; the terminal has the mode %+v, %v", what, p.cmd.ProcessState, code, mode, err)
	}
}

// TestOneSignalEndsEveryWait repeats a signal only to a new process, if it came before kvcli had started.
func TestOneSignalEndsEveryWait(t *testing.T) {
	c := cluster.Start(t, 1)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "k", strings.Repeat("v", 100_000))
	var all sync.WaitGroup
	for _, command := range []string{
		"put k --value-file -", "put k --notation @fifo", "import --jsonl -", "import --csv fifo", "source -", "source fifo", "<>fifo",
		"keyspace drop default", "get k --out fifo", "get k 1<>fifo", "get k --etcd-root-password-file fifo",
		"import --etcd-snapshot fifo --keyspace e", "restore . --identity fifo", "edit k",
	} {
		for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
			all.Go(func() {
				t.Run(command, func(t *testing.T) { interruptWait(t, c, command, s) })
			})
		}
	}
	all.Wait()
}

func interruptWait(t *testing.T, c *cluster.Cluster, command string, s syscall.Signal) {
	for delay := 500 * time.Millisecond; ; delay *= 2 {
		p := startInShell(t, c, `export EDITOR='stty raw -echo; trap "" INT TERM; sleep 600; :'`, command)
		time.Sleep(delay)
		if err := p.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
		if !p.killed() || delay > cluster.Patience {
			p.ends(s.String(), 130)
			return
		}
	}
}

// killed waits for the process, and reports whether a signal that it did not handle has ended it.
func (p *prompt) killed() bool {
	timer := time.AfterFunc(cluster.Patience, func() { _ = p.cmd.Process.Kill() })
	exit, ok := p.cmd.Wait().(*exec.ExitError)
	return timer.Stop() && ok && exit.ExitCode() < 0
}

func TestPromptOutlastsCtrlCAndRestoresTheTerminal(t *testing.T) {
	const done = "s)\r\n"
	c := cluster.Start(t, 1)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "k", "old")
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		p := startInShell(t, c, `export EDITOR='stty -echo; echo $((6*7)); sleep 600; :'`, "")
		p.press("edit k\r", "42\r\n")
		p.press("\x03", "interrupted", done)
		p.press("begin\rput k v\r", done, done)
		p.press("get k", "get k")
		p.press("\x03", "> ")
		p.press("get k\r", "buffered", done)
		p.press("get half", "half")
		if err := p.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
		p.press("", "rolled back", "\x1b[?2004l")
		p.ends(s.String(), 130)
	}
}

func TestPromptWithRedirectedOutput(t *testing.T) {
	c := cluster.Start(t, 1)
	c.WaitHealthy(t)
	log := filepath.Join(t.TempDir(), "log")
	for _, redirection := range []string{">" + log, ">" + log + " 2>&1", "</dev/tty >" + log} {
		p := startInShell(t, c, "", "-o raw "+redirection)
		p.press("", "kvd> ")
		for _, line := range []string{"begin", "put k seven", "get none", "commit", "get k"} {
			p.press(line+"\r", line, "\r\n", "> ")
		}
		p.press("exit\r")
		p.ends(redirection, 0)
		if got, err := os.ReadFile(log); !strings.Contains(string(got), "\nseven\n") || strings.Contains(string(got), "\x1b") {
			t.Errorf("%s: the log is %q, %v", redirection, got, err)
		}
		c.MustCLI(t, "del", "k")
	}
	p := startInShell(t, c, "true <fifo & exec 3>fifo; wait", ">&3") // a pipe without a reader
	p.press("version\r", "broken pipe", "kvd> ")
	p.press("exit\r")
	p.ends("a closed pipe", 0)
}
