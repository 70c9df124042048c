package audit

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	childVariable = "KVD_TEST_AUDIT_CHILD"
	childRecords  = 200
	message       = "a message of the node\n"
)

// writeBesideMessages is the child process of TestStandardOutputIsShared.
func writeBesideMessages(t *testing.T) {
	l := open(t, "/dev/stdout")
	for i := range childRecords {
		l.Add(&Record{Op: "commit", Detail: strings.Repeat("x", 100*i)})
	}
	for l.Written()+l.Dropped() <= childRecords {
		fmt.Fprint(os.Stderr, message)
		time.Sleep(time.Millisecond)
	}
	l.Close()
	<-l.queue.Done()
	fmt.Fprint(os.Stderr, message)
	os.Exit(0)
}

func TestStandardOutputIsShared(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		writeBesideMessages(t)
	}
	for name, connect := range map[string]func() (r, w *os.File, err error){
		"pipe": os.Pipe,
		"socket": func() (r, w *os.File, err error) {
			pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
			return os.NewFile(uintptr(pair[0]), "r"), os.NewFile(uintptr(pair[1]), "w"), err
		},
		"file": func() (r, w *os.File, err error) {
			w, err = os.Create(filepath.Join(t.TempDir(), "output"))
			must(t, err)
			r, err = os.Open(w.Name())
			return r, w, err
		},
	} {
		for _, shared := range []bool{false, true} {
			r, w, err := connect()
			must(t, err)
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStandardOutputIsShared$")
			child.Env, child.Stdout = append(os.Environ(), childVariable+"=1"), w
			if shared {
				child.Stderr = w
			}
			must(t, child.Start())
			must(t, w.Close())
			text, err := io.ReadAll(r)
			must(t, err)
			must(t, child.Wait())
			rest, err := io.ReadAll(r) // a file may have grown since
			must(t, err)
			must(t, r.Close())
			var records []byte
			for line := range bytes.Lines(append(text, rest...)) {
				if string(line) != message {
					records = append(records, line...)
				}
			}
			if n := len(parse(t, records)); n != childRecords+2 {
				t.Errorf("a %s (shared: %t) has %d records", name, shared, n)
			}
		}
	}
}

func TestSocketIsConnectedAgain(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	listener, err := net.Listen("unix", "socket")
	must(t, err)
	defer listener.Close()
	l := open(t, "socket")
	defer l.Close()
	receive := func(want string) {
		t.Helper()
		conn, err := listener.Accept()
		must(t, err)
		defer conn.Close()
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if parse(t, lines.Bytes())[0].Op == want {
				return
			}
		}
		t.Fatalf("no record is %s", want)
	}
	receive(opStart)
	if l.LostWithin(time.Hour) {
		t.Error("a loss is reported before the reader has left")
	}
	for l.Dropped() == 0 {
		l.Add(&Record{Op: "commit"})
		time.Sleep(writeEvery)
	}
	l.Add(&Record{Op: "commit"})
	receive(opDropped)
	if !l.LostWithin(time.Hour) {
		t.Error("the loss is not reported")
	}
}

// collect listens at the path "socket" as a server does, and waits for the count of lost records.
func collect(t *testing.T, l *Log) (lost int64) {
	t.Helper()
	_ = os.Remove("socket")
	listener, err := net.Listen("unix", "socket")
	must(t, err)
	defer listener.Close()
	l.Add(&Record{Op: "commit"})
	conn, err := listener.Accept()
	must(t, err)
	defer conn.Close()
	l.Add(&Record{Op: "commit"})
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		if r := parse(t, lines.Bytes())[0]; r.Op == opDropped {
			return r.Count
		}
	}
	return 0
}

func TestMissingSocketDoesNotBecomeAFile(t *testing.T) {
	t.Chdir(t.TempDir())
	listener, err := net.Listen("unix", "socket")
	must(t, err)
	l := open(t, "socket")
	defer l.Close()
	must(t, listener.Close())
	for l.Dropped() < 3 {
		l.Add(&Record{Op: "commit"})
		time.Sleep(writeEvery)
		if _, err := os.Lstat("socket"); err == nil {
			t.Fatal("the log has created a file in the place of the socket")
		}
	}
	if lost := collect(t, l); lost < 3 {
		t.Errorf("the collector is told of %d lost records", lost)
	}
}

func TestRecordsThatALateCollectorDeletesAreCounted(t *testing.T) {
	t.Chdir(t.TempDir())
	l := open(t, "socket")
	defer l.Close()
	l.Add(&Record{Op: "commit"})
	for l.Written() < 2 {
		time.Sleep(writeEvery)
	}
	if lost := collect(t, l); lost != 2 {
		t.Errorf("the collector is told of %d lost records, want 2", lost)
	}
}

func TestAbsentCollectorIsNoInvalidSetting(t *testing.T) {
	t.Chdir(t.TempDir())
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: "socket"})
	must(t, err)
	listener.SetUnlinkOnClose(false)
	must(t, listener.Close())
	for _, path := range []string{"socket", "collector/socket"} {
		if _, err := Open(Options{Path: path}); kv.KindOf(err) != kv.Unavailable {
			t.Errorf("%s: %v", path, err)
		}
	}
}
