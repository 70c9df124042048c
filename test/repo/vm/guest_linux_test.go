package vm

import (
	"bufio"
	"flag"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/poll"
)

var hold = flag.Duration("hold", 0, "how long to keep the guest running after a failure")

// patience bounds every wait, and allows for emulation on a busy machine.
const patience = 15 * time.Minute

// guest is a virtual machine whose disk lasts for one test.
type guest struct {
	shell
	dir, kernel string
	devices     string    // further arguments for QEMU
	enter       []string  // the prefix of QEMU's command
	qemu        *exec.Cmd // nil while the power is off
	agent       net.Conn
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

// onHost runs a script in the root of the repository, and returns its output.
func onHost(t *testing.T, script string, args ...string) string {
	t.Helper()
	cmd := exec.Command("bash", append([]string{"-ec", script, "bash"}, args...)...)
	cmd.Dir, cmd.Stderr = "../../..", os.Stderr
	out, err := cmd.Output()
	check(t, err)
	return strings.TrimSpace(string(out))
}

var await = poll.Within(patience).Until

// newGuest prepares the disks. The guest's /mnt has the packaged part of the repository, the files
// of an unpacked archive in "archive", and this test's executable as "probe".
func newGuest(t *testing.T) *guest {
	image := onHost(t, "test/repo/vm/image.sh")
	g := &guest{dir: t.TempDir(), kernel: filepath.Join(image, "kernel")}
	g.shell = shell{on: g, retrySeconds: 2}
	self, err := os.Executable()
	check(t, err)
	onHost(t, `umask 022
		cp --sparse=always "$2/disk" "$1"
		install -D -t "$1/mnt/bin/linux-amd64" "${KVD_TEST_BINARIES:?}"/{kvd,kvcli}
		go run ./packaging/pack -describe -bin "$1/mnt/bin" linux/amd64
		cp -r --no-preserve=mode .dockerignore LICENSE packaging test/repo/vm/agent.sh "$1/mnt"
		cd "$1/mnt"
		install "$3" probe
		mkdir archive
		ln bin/linux-amd64/* packaging/systemd/* archive`, g.dir, image, self)
	t.Cleanup(g.powerOff)
	return g
}

// payload returns the directory that becomes the guest's /mnt at its first boot.
func (g *guest) payload() string { return filepath.Join(g.dir, "mnt") }

// boot starts the guest with additional kernel parameters, unless it is running.
func (g *guest) boot(t *testing.T, parameters ...string) {
	t.Helper()
	if g.qemu != nil {
		return
	}
	onHost(t, `cd "$1"; [[ -e payload ]] || PATH=$PATH:/usr/sbin mke2fs -q -t ext4 -d mnt payload 1G`, g.dir)
	// With -icount, the clock of a busy guest counts instructions, so slow emulation triggers none of
	// its timeouts. The host need not sync the disk, because its cache outlasts QEMU.
	args := strings.Fields(`qemu-system-x86_64 -accel tcg -icount shift=0 -machine q35 -smp 1 -m 3G -nic none -nodefaults -display none -no-reboot
		-serial file:console -device nvme,serial=kvd -device virtio-serial
		-drive if=none,format=raw,id=disk,file=disk,cache=unsafe -device nvme-ns,drive=disk
		-drive if=none,format=raw,id=payload,file=payload -device nvme-ns,drive=payload
		-chardev socket,id=agent,path=agent,server=on,wait=off -device virtserialport,nr=1,chardev=agent
		-chardev file,id=acks,path=acknowledged,append=on -device virtserialport,nr=2,chardev=acks` + g.devices)
	// The kernel's self-tests and CPU mitigations are slow to emulate.
	line := "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 cryptomgr.notests mitigations=off " + strings.Join(parameters, " ")
	args = slices.Concat(g.enter, args, []string{"-kernel", g.kernel, "-append", line})
	qemu := exec.Command(args[0], args[1:]...)
	qemu.Dir, qemu.Stderr, qemu.SysProcAttr = g.dir, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(t, qemu.Start())
	g.qemu = qemu
	g.connect(t)
	g.expect(t, "systemctl is-system-running --wait; find /sys/class/net/*/ -maxdepth 1 -name device", "running")
}

func (g *guest) connect(t *testing.T) {
	await(t, "QEMU's socket", func() bool {
		var err error
		g.agent, err = net.Dial("unix", filepath.Join(g.dir, "agent"))
		return err == nil
	})
}

func (g *guest) powerOff() {
	if g.qemu != nil {
		_ = g.qemu.Process.Kill() // it may have exited
		_ = g.qemu.Wait()
	}
	if g.agent != nil {
		g.agent.Close()
	}
	g.qemu, g.agent = nil, nil
}

// shutDown stops a running guest in order. QEMU exits where a machine would restart.
func (g *guest) shutDown(t *testing.T) {
	t.Helper()
	if g.qemu == nil {
		return
	}
	defer g.powerOff()
	check(t, g.send("systemctl reboot"))
	_, err := io.Copy(io.Discard, g.agent)
	check(t, err)
}

func (g *guest) send(script string) error {
	if err := g.agent.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	_, err := io.WriteString(g.agent, script+"\x00")
	return err
}

// try runs a script as root in /mnt, and returns its output and whether it succeeded.
func (g *guest) try(t *testing.T, script string) (string, bool) {
	t.Helper()
	if g.agent == nil {
		t.Fatal("the guest is not running")
	}
	check(t, g.send(script))
	response, err := bufio.NewReader(g.agent).ReadString(0)
	if err != nil {
		g.powerOff() // a late response would be taken for that of the next script
		t.Fatalf("%s: %v; the console shows:\n%s", script, err, read(t, filepath.Join(g.dir, "console")))
	}
	code, out, _ := strings.Cut(strings.TrimSuffix(response, "\x00"), " ")
	return out, code == "0"
}

// fail ends the test, and prints the guest's logs.
func (g *guest) fail(t *testing.T, format string, args ...any) {
	t.Helper()
	t.Errorf(format, args...)
	logs, _ := g.try(t, "journalctl -n 40; tail -n 15 /var/lib/docker/containers/*/*.log /var/log/pods/*/*/*.log 2>/dev/null")
	t.Log(logs)
	if *hold > 0 {
		t.Logf(`to run a command: printf 'uptime\0' | socat -t 10 - UNIX:%s/agent,shut-none`, g.dir)
		g.agent.Close()
		time.Sleep(*hold)
		g.connect(t)
	}
	t.FailNow()
}

// documented returns the commands in the manual that start with the given prefixes.
func documented(t *testing.T, prefixes ...string) string {
	t.Helper()
	manual := read(t, "../../../docs/operate/packages.md") + read(t, "../../../docs/operate/kubernetes.md")
	var commands []string
	for _, prefix := range prefixes {
		_, rest, ok := strings.Cut(manual, "\n"+prefix)
		if !ok {
			t.Fatalf("the manual has no command that starts with %q", prefix)
		}
		rest, _, _ = strings.Cut(rest, "\n")
		commands = append(commands, prefix+rest)
	}
	return strings.Join(commands, "\n")
}
