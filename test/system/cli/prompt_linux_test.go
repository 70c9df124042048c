package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// prompt is kvcli on a real terminal.
type prompt struct {
	t      *testing.T
	cmd    *exec.Cmd
	master *os.File
	screen []byte // what has not been looked at
}

func openTerminal(t *testing.T) (master, slave *os.File) {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	if err = errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0), unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 120})); err == nil {
		slave, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return os.NewFile(uintptr(fd), "terminal"), slave
}

func startPrompt(t *testing.T, c *cluster.Cluster, history string) *prompt {
	return startPromptOn(t, c, history, "xterm", 120)
}

func startPromptOn(t *testing.T, c *cluster.Cluster, history, term string, columns uint16) *prompt {
	master, slave := openTerminal(t)
	defer slave.Close()
	if err := unix.IoctlSetWinsize(int(slave.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: columns}); err != nil {
		t.Fatal(err)
	}
	p := &prompt{t: t, master: master, cmd: exec.CommandContext(t.Context(), c.Binaries.KVCLI, "--target", c.Target(), "-o", "raw")}
	p.cmd.Env = append(cluster.Environment(), "TERM="+term, "KVCLI_HISTORY="+history)
	p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr = slave, slave, slave
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = p.cmd.Wait(), master.Close() })
	p.press("", "kvd> ")
	return p
}

// press types keys, and waits until texts have been shown, one after the other.
func (p *prompt) press(keys string, shown ...string) {
	p.t.Helper()
	_, err := p.master.WriteString(keys)
	err = errors.Join(err, p.master.SetReadDeadline(time.Now().Add(cluster.Patience)))
	for buffer := make([]byte, 4096); len(shown) > 0; {
		if _, rest, ok := bytes.Cut(p.screen, []byte(shown[0])); ok {
			p.screen, shown = rest, shown[1:]
			continue
		}
		if err != nil {
			p.t.Fatalf("after %q, %q was not shown: %v\n%q", keys, shown[0], err, p.screen)
		}
		var n int
		n, err = p.master.Read(buffer)
		p.screen = append(p.screen, buffer[:n]...)
	}
}

func TestPromptOnATerminal(t *testing.T) {
	const done = "s)\r\nkvd> " // the time of a command, and the next prompt
	c := cluster.Start(t, 1)
	c.WaitHealthy(t)
	history := filepath.Join(t.TempDir(), "history")
	first, second := startPrompt(t, c, history), startPrompt(t, c, history)
	first.press("put 'a b' '@x \"y\"'\r", done)
	second.press("put c 0xc29b1b\r", done)
	second.press("get c\r", `\u009b\u001b`, done)

	first.press("watch\r", "watching from")
	first.press("\x03", "interrupted", done)
	first.press("\x1b[200~get 'a b'\rdel c\rdel c\r\x1b[201~", "get 'a b'")
	first.press("\r", `@x "y"`, "2 left", "del c")
	first.press("z", "z") // the editor has the keys by now
	first.press("\x03", "Ctrl-D to quit", "kvd> ")
	first.press("get c\r", `\u009b`, done)

	for _, p := range []*prompt{first, second} {
		p.press("exit\r")
		if err := p.cmd.Wait(); err != nil {
			t.Error(err)
		}
	}
	const want = "put 'a b' '@x \"y\"'\nput c 0xc29b1b\nget c\nwatch\nget 'a b'\nget c\nexit\nexit\n"
	if got, err := os.ReadFile(history); string(got) != want {
		t.Errorf("the history is %q, %v", got, err)
	}
}

func TestPromptStoresExactBytes(t *testing.T) {
	const done = "s)\r\n"
	c := cluster.Start(t, 1)
	c.WaitHealthy(t)
	paste := func(text string) string { return "\x1b[200~" + text + "\x1b[201~" }
	const odd = "a\tb\x03\x00\x7f\x1b[D\xff\u009b␉é \"\\"
	long := strings.Repeat("0123456789", 500)
	for _, x := range []struct {
		term    string
		columns uint16
		edits   bool
	}{{"xterm", 80, true}, {"vt100", 0, true}, {"xterm", 12, false}, {"dumb", 80, false}} {
		p := startPromptOn(t, c, "", x.term, x.columns)
		stores := func(keys, want string) {
			t.Helper()
			p.press(keys+"\r", done, "kvd> ")
			if got := c.MustCLI(t, "get", "k", "--out", "-"); got != want {
				t.Errorf("%+v: %.80q stored %d bytes, %.80q", x, keys, len(got), got)
			}
		}
		stores(paste("put k '"+odd+"'"), odd)
		stores("put k '"+paste("1\r\r\t2\r")+"'", "1\n\n\t2\n")
		stores("put k "+long, long)
		stores("put k 'x\ty\xff'", "x\ty\xff")
		stores(paste("put\tk\t1\rput k 2\r"), "1")
		stores("é\x7f3\x1b[5;5~", "23")
		stores(paste("put k 4\r")+paste("put k 5"), "4")
		stores(paste("\rput k 6"), "5")
		stores("", "6")
		p.press("lock l -- sh -c 'echo $((6*7)); read x; echo \"<$x>\"'\r", "42")
		p.press("ab\x7fc\r", "<ac>", done, "kvd> ")
		if x.edits {
			stores("xput k ac\x1bODb\x1b[1;3D<\x1b[7~\x1b[3~\x1b[1;5F>", "<abc>")
			stores("\x12k 'a\x05", odd) // from the history
			wide := strings.Repeat("語", 40) + "z"
			stores("put k "+wide, wide)
			p.press("\x12z", "the line was discarded", "kvd> ")
			stores("\x1b[A!", wide+"!")
		}
		p.press("exit\r")
	}
}
