package packages

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// container is what the Containerfile says, in a folder.
type container struct {
	root                 string
	user                 syscall.Credential
	env, entrypoint, cmd []string
}

func newContainer(t *testing.T) *container { return newContainerFrom(t, "Containerfile") }

// newContainerFrom follows a Containerfile. An instruction that it does not know fails the test.
func newContainerFrom(t *testing.T, file string) *container {
	t.Helper()
	c := &container{root: t.TempDir()}
	args := map[string]string{}
	for line := range strings.Lines(read(t, repository, "packaging", file)) {
		line = os.Expand(strings.TrimSpace(line), func(name string) string {
			name, fallback, _ := strings.Cut(name, ":-")
			return cmp.Or(args[name], fallback)
		})
		switch instruction, rest, _ := strings.Cut(line, " "); {
		case line == "FROM scratch", slices.Contains([]string{"", "#", "LABEL", "VOLUME", "EXPOSE"}, instruction):
		case line == "ARG TARGETARCH":
			args[rest] = runtime.GOARCH
		case instruction == "COPY":
			c.copy(t, strings.Fields(rest))
		case instruction == "USER":
			_, err := fmt.Sscanf(rest, "%d:%d", &c.user.Uid, &c.user.Gid)
			check(t, err)
		case instruction == "ENV":
			c.env = append(c.env, strings.Fields(rest)...)
		case instruction == "ENTRYPOINT":
			check(t, json.Unmarshal([]byte(rest), &c.entrypoint))
		case instruction == "CMD":
			check(t, json.Unmarshal([]byte(rest), &c.cmd))
		default:
			t.Fatalf("the test cannot follow %q", line)
		}
	}
	return c
}

// copy is COPY.
func (c *container) copy(t *testing.T, words []string) {
	t.Helper()
	to := filepath.Join(c.root, words[len(words)-1])
	var uid, gid int
	for _, word := range words[:len(words)-1] {
		var err error
		switch flag, value, _ := strings.Cut(word, "="); {
		case flag == "--chown":
			_, err = fmt.Sscanf(value, "%d:%d", &uid, &gid)
		case strings.HasSuffix(word, "/"):
			err = os.CopyFS(to, os.DirFS(filepath.Join(repository, word)))
		default:
			info, err := os.Stat(filepath.Join(repository, word))
			check(t, err)
			target := to
			if strings.HasSuffix(words[len(words)-1], "/") {
				target = filepath.Join(to, filepath.Base(word))
			}
			write(t, target, read(t, repository, word), info.Mode())
		}
		check(t, err)
	}
	check(t, os.Chown(to, uid, gid))
}

// command prepares a process in the container.
func (c *container) command(line ...string) *exec.Cmd {
	return &exec.Cmd{Path: line[0], Args: line, Env: slices.Clone(c.env), Dir: "/", SysProcAttr: &syscall.SysProcAttr{Chroot: c.root, Credential: &c.user}}
}

// run is the command of `docker run IMAGE ARGS`.
func (c *container) run(args ...string) *exec.Cmd {
	if len(args) == 0 {
		args = c.cmd
	}
	return c.command(slices.Concat(c.entrypoint, args)...)
}

func (c *container) kvcli(args ...string) *exec.Cmd {
	return c.command(append([]string{"/usr/local/bin/kvcli"}, args...)...)
}

func TestImage(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		c := newContainer(t)
		checkNotices(t, c.root, c.root+"/usr/local/bin")
		if c.user.Uid == 0 || c.user.Gid == 0 {
			t.Error("the image runs as root")
		}
		if p := start(t, c.run()); p.end(t) != 2 || !strings.Contains(read(t, p.log), "--certs") {
			t.Error("without arguments the node must refuse to start, and name --certs")
		}
		name, err := os.Hostname()
		check(t, err)
		write(t, c.root+"/etc/hosts", "192.0.2.2 "+name+"\n", 0o644) // as every engine does

		p := start(t, c.run("start", "--insecure"))
		p.ready(t)
		output(t, c.kvcli("put", "greeting", "hello"))
		p.stop(t)

		p = start(t, c.run("start", "--insecure", "--advertise", "127.0.0.1:7411"))
		p.ready(t)
		if got := output(t, c.kvcli("get", "greeting", "-o", "raw")); got != "hello" {
			t.Errorf("after a restart the value is %q", got)
		}
		p.stop(t)
	})
}

// TestImageForKubeadm runs the command etcd on a directory that only root may use.
func TestImageForKubeadm(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		c := newContainerFrom(t, "Containerfile.etcd")
		check(t, os.MkdirAll(c.root+"/var/lib/etcd", 0o700))
		p := start(t, c.run("/usr/local/bin/etcd", "--data-dir=/var/lib/etcd",
			"--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379",
			"--listen-peer-urls=http://127.0.0.1:2380", "--initial-advertise-peer-urls=http://127.0.0.1:2380",
			"--name=host", "--initial-cluster=host=http://127.0.0.1:2380"))
		_, err := p.WaitReady(t.Context(), patience)
		check(t, err)
		output(t, c.kvcli("--target", "127.0.0.1:2380", "status"))
		p.stop(t)
	})
}
