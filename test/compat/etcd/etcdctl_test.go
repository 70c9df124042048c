package etcd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

var etcdctl = sync.OnceValues(func() (string, error) { return store.Etcdctl(context.Background()) })

// shell prepares a command for which etcdctl is in the path, and knows all members.
func shell(ctx context.Context, t *testing.T, script string) *exec.Cmd {
	t.Helper()
	path, err := etcdctl()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(path)+":"+os.Getenv("PATH"), "ETCDCTL_ENDPOINTS="+strings.Join(shared.Endpoints(), ","))
	cmd.Dir = t.TempDir()
	child.EndWithParent(cmd, syscall.SIGKILL)
	return cmd
}

// transcript is a shell session: commands after "$ ", their further lines after "> ", and between them what they say.
type transcript struct {
	values map[string]string // of the names in <...> that were seen
}

var placeholder = regexp.MustCompile(`<([a-z]+[a-z0-9-]*)>`)

// command puts the values of names into a command.
func (s *transcript) command(line string) string {
	return placeholder.ReplaceAllStringFunc(line, func(name string) string { return s.values[name] })
}

// matches compares a line with the one that is wanted, and learns the values of new names.
func (s *transcript) matches(want, got string) bool {
	pattern, names, rest := "^", []string(nil), want
	for _, at := range placeholder.FindAllStringIndex(want, -1) {
		before, name := want[len(want)-len(rest):at[0]], want[at[0]:at[1]]
		pattern, rest = pattern+regexp.QuoteMeta(before), want[at[1]:]
		if value, known := s.values[name]; known {
			pattern += regexp.QuoteMeta(value)
		} else {
			pattern, names = pattern+"(.*?)", append(names, name)
		}
	}
	found := regexp.MustCompile(pattern + regexp.QuoteMeta(rest) + "$").FindStringSubmatch(got)
	if found == nil {
		return false
	}
	for i, name := range names {
		if name != "<log>" {
			s.values[name] = found[i+1]
		}
	}
	return true
}

// check compares what a command has said.
func (s *transcript) check(t *testing.T, command string, want, got []string) {
	t.Helper()
	for i := range max(len(want), len(got)) {
		if i >= len(want) || i >= len(got) || !s.matches(want[i], got[i]) {
			t.Errorf("%s\nsaid:\n%s\nwant:\n%s", command, strings.Join(got, "\n"), strings.Join(want, "\n"))
			return
		}
	}
}

// TestEtcdctl: etcd's own command line says what it says to real etcd.
func TestEtcdctl(t *testing.T) {
	u := newUser(t)
	text, err := os.ReadFile("testdata/etcdctl.txt")
	u.check(err)
	s := &transcript{values: map[string]string{}}
	for _, step := range strings.Split(string(text), "\n$ ")[1:] {
		command, rest, _ := strings.Cut(step, "\n")
		var want []string
		for line := range strings.SplitSeq(rest, "\n") {
			if more, ok := strings.CutPrefix(line, ">"); ok {
				command += "\n" + strings.TrimPrefix(more, " ")
			} else if !strings.HasPrefix(line, "#") {
				want = append(want, line)
			}
		}
		command = s.command(command)
		s.check(t, command, trimmed(want), u.shell(command))
	}
}

// shell runs a command and returns its lines, the last one for its exit code if that is not 0.
func (u *user) shell(script string) []string {
	u.t.Helper()
	out, err := shell(u.ctx, u.t, script).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		out = fmt.Appendf(out, "exit %d", exit.ExitCode())
	} else {
		u.check(err)
	}
	return trimmed(strings.Split(string(out), "\n"))
}

// trimmed leaves out empty lines at the end.
func trimmed(lines []string) []string {
	for len(lines) > 0 && lines[len(lines)-1] == "" {
		lines = lines[:len(lines)-1]
	}
	return lines
}

// running is a command that does not end by itself.
type running struct {
	u     *user
	cmd   *exec.Cmd
	lines *bufio.Scanner
	said  bytes.Buffer // to standard error
}

// background starts a command, which the test's end ends.
func (u *user) background(script string) *running {
	u.t.Helper()
	ctx, cancel := context.WithCancel(u.ctx)
	r := &running{u: u, cmd: shell(ctx, u.t, "exec "+script)} // in the shell's place, so that signals reach it
	out, err := r.cmd.StdoutPipe()
	u.check(err)
	r.cmd.Stderr, r.lines = &r.said, bufio.NewScanner(out)
	u.check(r.cmd.Start())
	u.t.Cleanup(func() {
		cancel()
		_ = r.cmd.Wait() // it was killed
	})
	return r
}

// line waits for the next line that the command says.
func (r *running) line() string {
	r.u.t.Helper()
	if !r.lines.Scan() {
		_ = r.cmd.Wait()
		r.u.t.Fatalf("%s ended: %s", r.cmd, r.said.String())
	}
	return r.lines.Text()
}

func (r *running) says(want ...string) {
	r.u.t.Helper()
	for _, w := range want {
		if got := r.line(); got != w {
			r.u.t.Errorf("got the line %q; want %q", got, w)
		}
	}
}

// TestEtcdctlWatch: from a revision, with what was there before.
func TestEtcdctlWatch(t *testing.T) {
	u := newUser(t)
	a := t.Name() + "/a"
	u.put("a", "1")
	w := u.background(fmt.Sprintf("etcdctl watch %s --prefix --prev-kv --rev=%d", t.Name(), u.began+1))
	w.says("PUT", a, "1")
	u.put("a", "2")
	w.says("PUT", a, "1", a, "2")
	u.delete("a")
	w.says("DELETE", a, "2", a, "")
}

// TestEtcdctlLock: who locks is told the name of its key, and the next one waits until the first lets go.
func TestEtcdctlLock(t *testing.T) {
	u := newUser(t)
	first := u.background("etcdctl lock " + t.Name())
	if got := first.line(); !strings.HasPrefix(got, t.Name()+"/") {
		t.Errorf("the lock's key is %q", got)
	}
	waiting := u.watch("", clientv3.WithPrefix())
	second := u.background("etcdctl lock " + t.Name())
	key := string(u.response(waiting).Events[0].Kv.Key) // it has its place in the queue
	u.check(first.cmd.Process.Signal(syscall.SIGTERM))
	second.says(t.Name() + "/" + key)
	if e := u.response(waiting).Events[0]; e.Type != clientv3.EventTypeDelete {
		t.Errorf("the second has the lock, and the first event is %s", u.event(e))
	}
}

// TestEtcdctlElect: who leads is told so, and who listens sees it.
func TestEtcdctlElect(t *testing.T) {
	u := newUser(t)
	leader := u.background("etcdctl elect " + t.Name() + " one")
	key := leader.line()
	leader.says("one")
	u.background("etcdctl elect --listen "+t.Name()).says(key, "one")
}

// TestEtcdctlMoveLeader moves the lead to another member.
func TestEtcdctlMoveLeader(t *testing.T) {
	u := newUser(t)
	leader := u.leader()
	members, err := u.MemberList(u.ctx)
	u.check(err)
	for _, m := range members.Members {
		if m.ClientURLs[0] == leader.URL() {
			continue
		}
		out := u.shell(fmt.Sprintf("etcdctl move-leader %x", m.ID))
		if len(out) != 1 || !strings.HasPrefix(out[0], "Leadership transferred from ") || !strings.HasSuffix(out[0], fmt.Sprintf(" to %x", m.ID)) {
			t.Errorf("it said %q", out)
		}
		now := u.leader()
		if now.URL() != m.ClientURLs[0] {
			t.Errorf("%s leads; want %s", now.URL(), m.ClientURLs[0])
		}
		return
	}
}

// TestEtcdctlSnapshot saves all of the store into a file.
func TestEtcdctlSnapshot(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	out := u.shell("ETCDCTL_ENDPOINTS=" + shared.Members[0].URL() + " etcdctl snapshot save saved.db 2>log && ls saved.db || cat log")
	if len(out) < 2 || out[0] != "Snapshot saved at saved.db" || out[len(out)-1] != "saved.db" {
		t.Errorf("it said %q", out)
	}
}

// TestEtcdctlCheckPerf runs etcd's own check of speed with its smallest load: 150 writes each second, for a minute.
func TestEtcdctlCheckPerf(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute")
	}
	u := newUser(t)
	out := strings.Join(u.shell("etcdctl check perf --load=s"), "\n")
	if !strings.Contains(out, "PASS: Throughput is") {
		t.Errorf("it said:\n%s", out)
	}
}
