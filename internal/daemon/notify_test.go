package daemon

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/child"
)

// manager plays systemd's end of NOTIFY_SOCKET.
type manager struct{ conn net.PacketConn }

// socketPath is short enough for a socket, which that of t.TempDir may not be.
func socketPath(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kvd")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "notify")
}

func listenAsManager(t *testing.T, path string) manager {
	t.Helper()
	conn, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return manager{conn}
}

// await reads until all these messages have come, in any order, and returns all that it has read.
func (m manager) await(t *testing.T, want ...string) (heard []string) {
	t.Helper()
	_ = m.conn.SetReadDeadline(time.Now().Add(time.Minute))
	for b := make([]byte, 4096); len(want) > 0; {
		n, _, err := m.conn.ReadFrom(b)
		if err != nil {
			t.Fatalf("no %q, but %q: %v", want, slices.Compact(heard), err)
		}
		heard = append(heard, string(b[:n]))
		want = slices.DeleteFunc(want, func(s string) bool { return s == string(b[:n]) })
	}
	return heard
}

func TestNotifyFromStartToStop(t *testing.T) {
	path := socketPath(t)
	m := listenAsManager(t, path)
	at, err := child.FreeAddresses(2)
	if err != nil {
		t.Fatal(err)
	}
	launch := func(address string, env ...string) *daemon {
		c := smallServer(t, "--data", t.TempDir(), "--listen", address, "--join", strings.Join(at, ","))
		c.Env = append(c.Env, env...)
		return startDaemon(t, c, filepath.Join(t.TempDir(), "log"))
	}
	s := launch(at[0], "NOTIFY_SOCKET="+path, "WATCHDOG_USEC=400000", "WATCHDOG_PID=")
	if heard := m.await(t, "STATUS=waiting for the nodes in --join; no response from "+at[1]); slices.Contains(heard, "READY=1") {
		t.Errorf("ready without its cluster: %q", heard)
	}
	launch(at[1], "NOTIFY_SOCKET=")
	m.await(t, "READY=1", "STATUS=ready")
	m.await(t, "WATCHDOG=1")
	s.signal(t, syscall.SIGTERM)
	m.await(t, "STOPPING=1")
	if code := s.end(t); code != exitOK {
		t.Errorf("stopped with %d: %s", code, s.said())
	}
}

func TestNotifyOfAManagerThatComesLate(t *testing.T) {
	path := socketPath(t)
	c := smallServer(t, "--data", t.TempDir(), "--listen", "127.0.0.1:0")
	c.Env = append(c.Env, "NOTIFY_SOCKET="+path, "WATCHDOG_USEC=")
	s := waitReady(t, c)
	listenAsManager(t, path).await(t, "READY=1", "STATUS=ready")
	if code := s.stop(t); code != exitOK || strings.Count(s.said(), "cannot notify the service manager") != 1 {
		t.Errorf("stopped with %d: %s", code, s.said())
	}
}

// stuckNode is not alive until it has been asked so many times.
type stuckNode struct {
	times  atomic.Int64
	status string
}

func (n *stuckNode) Awaited() []string { return nil }
func (n *stuckNode) Ready() error      { return errors.New(n.status) }
func (n *stuckNode) Alive() error {
	if n.times.Add(-1) >= 0 {
		return errors.New("stuck")
	}
	return nil
}

func TestNotifyFeedsTheWatchdogOnlyWhileAlive(t *testing.T) {
	path := socketPath(t)
	m := listenAsManager(t, path)
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "4000")
	t.Setenv("WATCHDOG_PID", strconv.Itoa(os.Getpid()))
	node := &stuckNode{}
	node.times.Store(100)
	defer startNotifier(node, hclog.NewNullLogger()).close()
	m.await(t, "WATCHDOG=1")
	if node.times.Load() >= 0 {
		t.Error("the watchdog was fed while the node was stuck")
	}
}

func TestNotifyDoesNotWaitForAManagerThatDoesNotRead(t *testing.T) {
	path := socketPath(t)
	listenAsManager(t, path)
	for full := false; !full; { // a new sender blocks only on the manager's queue, not on its own buffer
		c, err := net.Dial("unixgram", path)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		_, err = c.Write([]byte("STATUS=filler"))
		full = err != nil
		c.Close()
	}
	t.Setenv("NOTIFY_SOCKET", path)
	n := startNotifier(&stuckNode{}, hclog.NewNullLogger())
	returned := make(chan struct{})
	go func() {
		n.ready()
		n.stopping()
		n.close()
		close(returned)
	}()
	select {
	case <-returned:
	case <-time.After(time.Minute):
		t.Fatal("the node waits for the service manager")
	}
}

func TestNotifyStatusIsOneShortLine(t *testing.T) {
	s := statusOf(&stuckNode{status: "a\nREADY=1" + strings.Repeat("é", statusBytesMax)})
	if !strings.HasPrefix(s, "a READY=1é") || len(s) > statusBytesMax || !utf8.ValidString(s) {
		t.Errorf("%q", s)
	}
}
