package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// descriptors returns the name behind each open descriptor of this process.
func descriptors(t *testing.T) map[int]string {
	entries, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	names := map[int]string{}
	for _, e := range entries {
		if name, err := os.Readlink("/proc/self/fd/" + e.Name()); err == nil {
			fd, _ := strconv.Atoi(e.Name())
			names[fd] = name
		}
	}
	return names
}

func runtimeMetric(name string) uint64 {
	s := []metrics.Sample{{Name: name}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

func TestNoPortAndNoGlobalSettings(t *testing.T) {
	settings := func() [4]any {
		return [...]any{slog.Default(), runtime.GOMAXPROCS(0), runtimeMetric("/gc/gogc:percent"), runtimeMetric("/gc/gomemlimit:bytes")}
	}
	before, inherited := settings(), descriptors(t)
	count(t, open(t, t.TempDir()), 1)
	if after := settings(); after != before {
		t.Errorf("the settings changed from %v to %v", before, after)
	}
	for fd, name := range descriptors(t) {
		if domain, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN); err == nil && domain != unix.AF_UNIX && inherited[fd] != name {
			t.Errorf("descriptor %d is a network socket", fd)
		}
	}
}

func TestStartsLeakNothing(t *testing.T) { checkLeaks(t, 5, t.TempDir()) }

func TestManyStartsLeakNothing(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("it starts a hundred nodes")
	}
	checkLeaks(t, 100, t.TempDir())
	targets, _ := members(t, "&admin_listen=127.0.0.1:0", t.TempDir(), t.TempDir(), t.TempDir())
	checkLeaks(t, 3, targets...)
}

func checkLeaks(t *testing.T, rounds int, targets ...string) {
	round := func(i int) {
		t.Run(fmt.Sprint(i), func(t *testing.T) { // its end drops the references to the clients
			all := openAll(t, targets...)
			count(t, all[0], 1+i)
			for _, db := range all {
				must(t, db.Close())
			}
		})
	}
	heap := func() uint64 { runtime.GC(); return runtimeMetric("/gc/heap/live:bytes") }
	goroutines, files := runtime.NumGoroutine(), len(descriptors(t))
	round(0)
	live := heap()
	dir, _, _ := strings.Cut(targets[0], "?")
	for i := 1; i <= rounds && !t.Failed(); i++ {
		round(i)
		for _, name := range descriptors(t) { // before a finalizer can hide it
			if strings.HasPrefix(name, dir) {
				t.Errorf("%s is still open", name)
			}
		}
	}
	poll.NoError(t, "the resources are released", func() error {
		if g, f, h := runtime.NumGoroutine(), len(descriptors(t)), heap(); g > goroutines || f > files || h > live+2<<20 {
			stacks := make([]byte, 16<<10)
			return fmt.Errorf("goroutines %d to %d, descriptors %d to %d, heap %d to %d\n%s", goroutines, g, files, f, live, h, stacks[:runtime.Stack(stacks, true)])
		}
		return nil
	})
	var size int64
	must(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return err
	}))
	if size > 32<<20 {
		t.Errorf("a store with one key takes %d MiB", size>>20)
	}
}

// replaceFiles makes the descriptors of a node's files, whose names start with prefix, refer to with.
func replaceFiles(t *testing.T, dir, prefix string, with *os.File) {
	dir, err := filepath.EvalSymlinks(dir)
	must(t, err)
	found := false
	for fd, name := range descriptors(t) {
		if strings.HasPrefix(name, filepath.Join(dir, prefix)) {
			must(t, unix.Dup3(int(with.Fd()), fd, unix.O_CLOEXEC))
			found = true
		}
	}
	if !found {
		t.Fatalf("no file %s is open", prefix)
	}
}

// failSyncs makes the files accept writes and fail syncs, as the null device does.
func failSyncs(t *testing.T, dir, prefix string) {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	must(t, err)
	defer null.Close()
	replaceFiles(t, dir, prefix, null)
}

func TestFailedDisk(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"log/0", "state/MANIFEST"} { // Pebble treats the second as fatal
		t.Run(prefix, func(t *testing.T) {
			t.Parallel()
			dir, restarted := t.TempDir(), t.TempDir()
			db := open(t, dir+"?memory=128MiB")
			count(t, db, 1)
			failSyncs(t, dir, prefix)
			awaitStop(t, db, "invalid argument")
			if _, err := Open(patient(t), dir); !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("Open after the failure: %v", err)
			}
			must(t, os.CopyFS(restarted, os.DirFS(dir)))
			count(t, open(t, restarted), 2)
		})
	}
}

func TestFailedDiskLeavesTheOthersServing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	targets, addresses := members(t, "", dir, t.TempDir(), t.TempDir())
	all := openAll(t, targets...)
	count(t, all[0], 1)
	failSyncs(t, dir, "log/0")
	awaitStop(t, all[0], "invalid argument")
	count(t, all[1], 2)
	count(t, all[2], 3)
	l, err := net.Listen("tcp", addresses[0])
	must(t, err)
	must(t, l.Close())
}

func TestCloseReturnsWhileTheDiskHangs(t *testing.T) {
	defer func(d time.Duration) { stopTimeout = d }(stopTimeout)
	stopTimeout = 300 * time.Millisecond
	dir := t.TempDir()
	db := open(t, dir)
	count(t, db, 1)
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	defer w.Close()
	capacity, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	must(t, err)
	_, err = w.Write(make([]byte, capacity))
	must(t, err)
	replaceFiles(t, dir, "state/MANIFEST", w) // the last flush blocks on the full pipe
	if err := db.Close(); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Close: %v", err)
	}
	if _, err := Open(patient(t), dir); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("Open while the node is stopping: %v", err)
	}
	poll.NoError(t, "the flush begins", func() error { // the directory cannot be removed while files are being created
		if tables, _ := filepath.Glob(dir + "/state/*.sst"); len(tables) == 0 {
			return errors.New("the flush has not begun")
		}
		return nil
	})
}

func TestOpenReportsAHangingDisk(t *testing.T) {
	dir := t.TempDir()
	must(t, open(t, dir).Close())
	options, err := filepath.Glob(dir + "/state/OPTIONS-*")
	if len(options) != 1 {
		t.Fatalf("the engine's options are in %v: %v", options, err)
	}
	must(t, os.Remove(options[0]))
	must(t, unix.Mkfifo(options[0], 0o600))
	ctx, cancel := context.WithCancel(patient(t))
	writer := make(chan *os.File, 1)
	go func() {
		defer cancel()
		w, _ := os.OpenFile(options[0], os.O_WRONLY, 0) // returns once the engine is about to read
		writer <- w
	}()
	usual := stopTimeout
	stopTimeout = time.Millisecond
	_, err = Open(ctx, dir, quiet)
	if stopTimeout = usual; !errors.Is(err, context.Canceled) {
		t.Fatalf("Open: %v", err)
	}
	if !strings.Contains(err.Error(), "stays locked") {
		t.Errorf("Open does not name the cause: %v", err)
	}
	must(t, os.Remove(options[0]))
	must(t, os.WriteFile(options[0], nil, 0o600))
	must(t, (<-writer).Close())
	poll.NoError(t, "opening the directory again", func() error {
		db, err := Open(patient(t), dir, quiet)
		if err != nil {
			return err
		}
		return db.Close()
	})
}
