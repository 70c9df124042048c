package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// family is the start of a script whose workers are hard to end: an ordinary child, a grandchild
// that ignores SIGTERM, and a daemon in its own session with an empty environment. Each worker
// writes its pid to the file "pids". Should a test fail, they exit after two minutes.
const family = `
work='echo $$ >>pids; exec sleep 120'
sh -c "$work" &
sh -c 'trap "" TERM; sh -c "$1"; :' - "$work" &
(setsid env -i sh -c "$work" &)
while [ "$(cat pids 2>/dev/null | wc -l)" -lt 3 ]; do sleep 0.05; done
`

// holder is a kvcli that runs a script in a directory and a process group of its own.
type holder struct {
	*testing.T
	c   *cluster.Cluster
	dir string
	cmd *exec.Cmd
}

func newHolder(t *testing.T, c *cluster.Cluster) *holder {
	h := &holder{T: t, c: c, dir: t.TempDir()}
	t.Cleanup(func() {
		for _, pid := range h.alive() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
	return h
}

func (h *holder) start(script string, args ...string) {
	out, err := os.Create(filepath.Join(h.dir, "out"))
	h.ok(err)
	defer out.Close()
	h.cmd = exec.CommandContext(h.Context(), h.c.Binaries.KVCLI, append(args, "--", "sh", "-c", script)...)
	h.cmd.Dir, h.cmd.Stdout, h.cmd.Stderr, h.cmd.ExtraFiles = h.dir, out, out, []*os.File{out}
	h.cmd.Env = append(cluster.Environment(), "KVD_TARGET="+h.c.Target())
	h.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	h.ok(h.cmd.Start())
	h.Cleanup(func() { _ = h.cmd.Wait() })
}

func (h *holder) ok(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *holder) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(h.dir, name))
	return string(b)
}

func (h *holder) await(output string) {
	h.Helper()
	h.c.Eventually(h, "the job prints "+output, func() error {
		if got := h.read("out"); !strings.Contains(got, output) {
			return fmt.Errorf("it has printed %q", got)
		}
		return nil
	})
}

// alive returns the workers that have not exited.
func (h *holder) alive() (pids []int) {
	for word := range strings.FieldsSeq(h.read("pids")) {
		if cwd, _ := os.Readlink("/proc/" + word + "/cwd"); cwd == h.dir {
			pid, _ := strconv.Atoi(word)
			pids = append(pids, pid)
		}
	}
	return pids
}

func (h *holder) signal(s syscall.Signal) { h.ok(h.cmd.Process.Signal(s)) }

func (h *holder) wantExit(code int) {
	h.Helper()
	if err := h.cmd.Wait(); err != nil && !errors.As(err, new(*exec.ExitError)) || h.cmd.ProcessState.ExitCode() != code {
		h.Errorf("kvcli ended with %v, want exit code %d: %s", err, code, h.read("out"))
	}
}

// wantSuccessorAlone takes the lock as the next holder, which must find no worker.
func (h *holder) wantSuccessorAlone() {
	h.Helper()
	l, err := h.c.Client(h).Group(h.Name()).Lock(h.Context(), cluster.Patience)
	h.ok(err)
	if left := h.alive(); len(left) > 0 {
		h.Errorf("the next holder has the lock while %v are running: %s", left, h.read("out"))
	}
	h.ok(l.Unlock(h.Context()))
}

func TestJobEndsBeforeTheLockIsFree(t *testing.T) {
	c := cluster.Start(t, 1)
	const killed = -1
	for name, x := range map[string]struct {
		trap string
		do   func(h *holder)
		code int
	}{
		"SIGTERM":             {"", func(h *holder) { h.signal(syscall.SIGTERM) }, 128 + 15},
		"SIGTERM handled":     {"trap 'exit 0' TERM", func(h *holder) { h.signal(syscall.SIGTERM) }, 0},
		"SIGINT handled":      {"trap 'exit 0' INT", func(h *holder) { h.signal(syscall.SIGINT) }, 0},
		"SIGHUP":              {"", func(h *holder) { h.signal(syscall.SIGHUP) }, 128 + 1},
		"SIGQUIT handled":     {"trap 'exit 9' QUIT", func(h *holder) { h.signal(syscall.SIGQUIT) }, 9},
		"SIGKILL":             {"", func(h *holder) { h.signal(syscall.SIGKILL) }, killed},
		"SIGKILL to group":    {"", func(h *holder) { h.ok(syscall.Kill(-h.cmd.Process.Pid, syscall.SIGKILL)) }, killed},
		"SIGSTOP":             {"", func(h *holder) { h.signal(syscall.SIGSTOP) }, 3},
		"SIGSTOP to group":    {"", func(h *holder) { h.ok(syscall.Kill(-h.cmd.Process.Pid, syscall.SIGSTOP)) }, 3},
		"program is killed":   {"echo ready; kill -KILL $$", func(*holder) {}, 128 + 9},
		"program ends parent": {"echo ready; kill $PPID", func(*holder) {}, 128 + 15},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHolder(t, c)
			h.start(family+x.trap+"\necho ready; wait", "lock", t.Name(), "--ttl", "4s", "--kill-after", "300ms")
			h.await("ready")
			x.do(h)
			h.wantSuccessorAlone()
			_ = h.cmd.Process.Signal(syscall.SIGCONT)
			h.wantExit(x.code)
		})
	}
}

// TestJobEndsWhenCutOff uses the default --kill-after, which the expiry of the lock must cut short.
func TestJobEndsWhenCutOff(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	h := newHolder(t, c)
	h.start(family+"trap 'echo cleaned' TERM; echo ready; wait", "lock", t.Name(), "--ttl", "4s")
	h.await("ready")
	c.Nodes[0].Pause(t)
	h.wantExit(3)
	if left := h.alive(); len(left) > 0 || !strings.Contains(h.read("out"), "cleaned") {
		t.Errorf("%v are running, and the job has printed %q", left, h.read("out"))
	}
	c.Nodes[0].Continue(t)
}

func TestJobs(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	for name, test := range map[string]func(h *holder){
		"exit keeps daemons and descriptors": func(h *holder) {
			h.start(family+"echo third >&3; exit 5", "lock", h.Name())
			h.wantExit(5)
			if left := h.alive(); len(left) != 3 || h.read("out") != "third\n" {
				h.Errorf("%v are running, and the job has printed %q", left, h.read("out"))
			}
		},
		"children clean up under the lock": func(h *holder) {
			const child = `echo $$ >>pids; trap "sleep 0.5 && echo cleaned; exit" TERM; echo ready; sleep 120 & wait`
			h.start("sh -c '"+child+"'; :", "lock", h.Name(), "--kill-after", "1m")
			h.await("ready")
			h.signal(syscall.SIGTERM)
			h.wantSuccessorAlone()
			h.await("cleaned")
		},
		"SIGHUP reaches only the program": func(h *holder) {
			h.start(family+"trap 'echo reloaded' HUP; echo ready; while :; do wait; done", "lock", h.Name(), "--kill-after", "0")
			h.await("ready")
			h.signal(syscall.SIGHUP)
			h.await("reloaded")
			if left := h.alive(); len(left) != 3 {
				h.Errorf("only %v are running", left)
			}
			h.signal(syscall.SIGTERM)
			h.wantSuccessorAlone()
		},
		"guard is killed": func(h *holder) {
			h.start(strings.Replace(family, "env -i", "", 1)+"kill -KILL $PPID; wait", "lock", h.Name())
			h.wantExit(1)
			h.wantSuccessorAlone()
		},
		"nested locks": func(h *holder) {
			h.ok(os.WriteFile(filepath.Join(h.dir, "inner"), []byte(family+"echo ready; wait"), 0o600))
			h.start(c.Binaries.KVCLI+" lock inner --kill-after 1m -- sh inner; :", "lock", h.Name(), "--kill-after", "300ms")
			h.await("ready")
			h.signal(syscall.SIGTERM)
			h.wantSuccessorAlone()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newHolder(t, c))
		})
	}
}

func TestRevokedLockEndsTheJob(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	h := newHolder(t, c)
	h.start(family+"echo ready; wait", "lock", "l", "--kill-after", "300ms")
	h.await("ready")
	c.MustCLI(t, "lease", "revoke", strings.Fields(c.MustCLI(t, "lease", "list", "-o", "raw"))[0])
	h.wantExit(3)
	h.wantSuccessorAlone()
}
