package cluster

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/child"
)

// Session is a kvcli process that a test drives line by line. Its standard output and standard
// error are merged, as in a terminal.
type Session struct {
	name    string
	process *child.Process
	in      io.WriteCloser
	lines   chan string // output lines; closed when the output ends
	printed strings.Builder
}

// Session starts a kvcli session, which is killed when the test ends.
func (c *Cluster) Session(t testing.TB, args ...string) *Session {
	t.Helper()
	s := &Session{name: "kvcli " + strings.Join(args, " "), lines: make(chan string, 1024)}
	cmd := exec.Command(c.Binaries.KVCLI, append([]string{"--target", c.clientTarget()}, args...)...)
	cmd.Env = Environment()
	out, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = write, write // a single pipe preserves their order
	if s.in, err = cmd.StdinPipe(); err == nil {
		s.process, err = child.Start(cmd, child.Options{})
	}
	_ = write.Close() // the child has inherited a copy
	if err != nil {
		_ = out.Close()
		t.Fatalf("%s: %v", s.name, err)
	}
	go func() {
		defer close(s.lines)
		defer out.Close()
		for r := bufio.NewReader(out); ; {
			line, err := r.ReadString('\n')
			if line != "" {
				s.lines <- strings.TrimSuffix(line, "\n")
			}
			if err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		s.process.Kill()
		for range s.lines { // unread lines would block the reader goroutine
		}
	})
	return s
}

// Say sends one line of input.
func (s *Session) Say(t testing.TB, line string) {
	t.Helper()
	s.printed.WriteString("> " + line + "\n")
	if _, err := io.WriteString(s.in, line+"\n"); err != nil {
		t.Fatalf("%s: %v after\n%s", s.name, err, s.printed.String())
	}
}

// Hear waits for the next line of output and returns it.
func (s *Session) Hear(t testing.TB) string {
	t.Helper()
	select {
	case line, ok := <-s.lines:
		if !ok {
			t.Fatalf("%s has ended after\n%s", s.name, s.printed.String())
		}
		s.printed.WriteString(line + "\n")
		return line
	case <-time.After(Patience):
		t.Fatalf("%s says nothing more after\n%s", s.name, s.printed.String())
	}
	return ""
}

// End closes the input and waits for kvcli to exit. The result's Stdout holds the output that Hear
// has not consumed.
func (s *Session) End(t testing.TB) Result {
	t.Helper()
	_ = s.in.Close() // the process may have exited
	r := Result{Command: s.name}
	for {
		select {
		case line, ok := <-s.lines:
			if ok {
				r.Stdout += line + "\n"
				continue
			}
			code, err := s.process.Wait(Patience)
			if err != nil {
				t.Fatalf("%s %v after\n%s", s.name, err, s.printed.String())
			}
			r.Code = code
			return r
		case <-time.After(Patience):
			t.Fatalf("%s does not end after\n%s", s.name, s.printed.String())
		}
	}
}
