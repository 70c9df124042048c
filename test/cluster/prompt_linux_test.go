package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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

func startPrompt(t *testing.T, c *Cluster, history string) *prompt {
	master, slave := openTerminal(t)
	defer slave.Close()
	p := &prompt{t: t, master: master, cmd: exec.CommandContext(t.Context(), c.Binaries.KVCLI, "--target", c.Target(), "-o", "raw")}
	p.cmd.Env = append(Environment(), "TERM=xterm", "KVCLI_HISTORY="+history)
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
	err = errors.Join(err, p.master.SetReadDeadline(time.Now().Add(Patience)))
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
	c := Start(t, 1)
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
