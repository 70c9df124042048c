package embedded

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	key   = []byte("key")
	quiet = client.WithLogger(slog.New(slog.DiscardHandler))
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patient returns a context whose deadline suffices on a starved machine.
func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// openAll opens targets concurrently, with a context that ends before it returns.
func openAll(t *testing.T, targets ...string) []*client.Client {
	t.Helper()
	ctx, cancel := context.WithCancel(patient(t))
	defer cancel()
	all, errs := make([]*client.Client, len(targets)), make([]error, len(targets))
	var group sync.WaitGroup
	for i, target := range targets {
		group.Go(func() {
			if all[i], errs[i] = Open(ctx, target, quiet); errs[i] == nil {
				t.Cleanup(func() { _ = all[i].Close() })
			}
		})
	}
	group.Wait()
	must(t, errors.Join(errs...))
	return all
}

func open(t *testing.T, target string) *client.Client {
	t.Helper()
	return openAll(t, target)[0]
}

// members returns the targets and addresses of a cluster with one node in each directory.
func members(t *testing.T, options string, dirs ...string) (targets, addresses []string) {
	addresses = cluster.FreeAddresses(t, len(dirs))
	for i, dir := range dirs {
		targets = append(targets, dir+"?listen="+addresses[i]+"&join="+strings.Join(addresses, ",")+options)
	}
	return targets, addresses
}

// count increments a counter, which must then have the given value.
func count(t *testing.T, db *client.Client, want int) {
	t.Helper()
	if n, _, err := db.Add(patient(t), []byte("count"), 1); err != nil || n != int64(want) {
		t.Fatalf("the counter is %d, want %d: %v", n, want, err)
	}
}

func TestOrdinaryClient(t *testing.T) {
	t.Parallel()
	ctx, dir := patient(t), t.TempDir()
	db := open(t, dir+"?keyspace=shop&memory=128MiB")
	must(t, db.Admin().CreateKeyspace(ctx, "shop", client.ByHash(4)))
	large := bytes.Repeat([]byte("v"), kv.ValueBytesMax)
	_, err := db.Put(ctx, []byte("large"), large)
	must(t, err)
	_, err = db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		for i := range 10 {
			tx.Put(fmt.Append(nil, i), key)
		}
		return nil
	})
	must(t, err)
	_, err = db.Put(ctx, key, key, client.WithTTL(time.Second))
	must(t, err)
	poll.NoError(t, "the key expires", func() error {
		if n, err := db.Count(ctx, client.Range{}); n != 11 {
			return fmt.Errorf("%d keys, want 11 after the expiry: %v", n, err)
		}
		return nil
	})
	if _, err := Open(ctx, dir); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("a second Open: %v", err)
	}
	must(t, db.In("default").Close())
	must(t, db.Close())
	if _, err := db.Get(ctx, key); !errors.Is(err, client.ErrClosed) {
		t.Errorf("a read after Close: %v", err)
	}
	if _, err := Open(ctx, dir, quiet, client.WithClusterID(db.ClusterID()+1)); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("Open with another cluster's ID: %v", err)
	}
	if p, err := open(t, dir).In("shop").Get(ctx, []byte("large")); !bytes.Equal(p.Value, large) {
		t.Errorf("read %d bytes after a restart: %v", len(p.Value), err)
	}
}

func TestGrowWithCertificatesAndRemove(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("waits for replicas to move")
	}
	t.Parallel()
	dir, ca := t.TempDir(), certstest.New(t)
	db := open(t, dir)
	count(t, db, 1)
	must(t, db.Close())
	targets, addresses := members(t, "&certs="+ca.Node(), dir, t.TempDir(), t.TempDir(), t.TempDir())
	all := openAll(t, targets...)
	for i, db := range all {
		count(t, db, 2+i)
	}
	remote, err := Open(patient(t), addresses[1], quiet, client.WithCerts(ca.Client(kv.UserAdmin)))
	must(t, err)
	defer remote.Close()
	poll.NoError(t, "the decommission", func() error { return remote.Admin().Decommission(patient(t), 1) })
	awaitStop(t, all[0], "permanently removed")
	count(t, remote, 6)
	if _, err := Open(patient(t), targets[0], quiet); !errors.Is(err, client.ErrDenied) {
		t.Errorf("Open of a removed node: %v", err)
	}
}

// awaitStop waits until a node has stopped by itself, and checks that calls and Close name the cause.
func awaitStop(t *testing.T, db *client.Client, cause string) {
	t.Helper()
	poll.NoError(t, "the node stops", func() error {
		if _, err := db.Put(patient(t), key, make([]byte, 256<<10)); !errors.Is(err, client.ErrClosed) || !strings.Contains(err.Error(), cause) {
			return fmt.Errorf("a write returned %v, want %q", err, cause)
		}
		return nil
	})
	if err := db.Close(); err == nil || !strings.Contains(err.Error(), cause) {
		t.Fatalf("Close returned %v, want %q", err, cause)
	}
}

func TestOpenGivesUpWithoutItsCluster(t *testing.T) {
	t.Parallel()
	targets, _ := members(t, "", t.TempDir(), t.TempDir())
	for range 2 { // the first attempt must release the directory and the port
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		_, err := Open(ctx, targets[0], quiet)
		if cancel(); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
	}
}

func TestDamagedDirectoryIsAnError(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"state/*.sst", "log/0*"} {
		dir := t.TempDir()
		db := open(t, dir)
		count(t, db, 1)
		must(t, db.Close())
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		must(t, err)
		for _, name := range files {
			b, err := os.ReadFile(name)
			must(t, err)
			copy(b[min(4096, len(b)/8):], bytes.Repeat([]byte{0xa5}, 512))
			must(t, os.WriteFile(name, b, 0o600))
		}
		if _, err := Open(patient(t), dir, quiet); !errors.Is(err, client.ErrCorruption) {
			t.Errorf("after damage to %s: %v", files, err)
		}
	}
}

func TestDeletedDirectoryStopsTheNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := open(t, dir)
	poll.NoError(t, "removing the directory", func() error { return os.RemoveAll(dir) }) // the node may be creating a file
	poll.NoError(t, "the node stops", func() error {
		if _, _, err := db.Add(patient(t), key, 1); !errors.Is(err, client.ErrClosed) { // too small to fill a log segment
			return fmt.Errorf("a write returned %v", err)
		}
		return nil
	})
	if err := db.Close(); err == nil || !strings.Contains(err.Error(), dir) {
		t.Errorf("Close: %v", err)
	}
}

// TestBlockedLogger also leaves another client connected, which must not delay Close either.
func TestBlockedLogger(t *testing.T) {
	t.Parallel()
	r, w := net.Pipe()
	defer r.Close()
	targets, addresses := members(t, "", t.TempDir())
	db, err := Open(patient(t), targets[0], client.WithLogger(slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug}))))
	must(t, err)
	count(t, db, 1)
	count(t, open(t, addresses[0]), 2)
	must(t, db.Close())
	must(t, r.SetDeadline(time.Now().Add(time.Minute)))
	line := make([]byte, 4096)
	if n, err := r.Read(line); !bytes.Contains(line, []byte("module=kvd")) {
		t.Errorf("the logger received %q: %v", line[:n], err)
	}
}

func TestProfilesAreOnlyOnTheAdminPort(t *testing.T) {
	t.Parallel()
	admin := cluster.FreeAddresses(t, 1)[0]
	open(t, t.TempDir()+"?admin_listen="+admin)
	r, err := http.Get("http://" + admin + "/debug/pprof/heap")
	must(t, err)
	defer r.Body.Close()
	if _, pattern := http.DefaultServeMux.Handler(r.Request); r.StatusCode != http.StatusOK || pattern != "" {
		t.Errorf("the admin port responds with %s, and the default mux has %q", r.Status, pattern)
	}
}

func TestWorkingDirectoryChanges(t *testing.T) {
	dir, link := t.TempDir(), t.TempDir()+"/current"
	must(t, errors.Join(os.Mkdir(dir+"/42", 0o700), os.Symlink(dir+"/42", link)))
	t.Chdir(link)
	db := open(t, "../a:b")
	t.Chdir(t.TempDir())
	count(t, db, 1)
	must(t, db.Close())
	count(t, open(t, dir+"/a:b"), 2)
}

var invalidTargets = []string{
	"", "db1", "data/secret", "./d?token=secret", "./d?secret", "./d?%secret", "./d?memory=1MiB", "./d?memory=secret", "./d?insecure=secret",
	"./d?cluster_version_max=secret",
	"./d?join=127.0.0.1:0", "./d?certs=c", "./d?listen=", "./d?listen=7411", "./d?keyspace=a&keyspace=b", "./d?listen=:0", "./d?admin_listen=:0",
	"./d?listen=127.0.0.1:", "./d?listen=127.0.0.1:0&join=127.0.0.1:", "./d?listen=127.0.0.1:0&advertise=:0",
	"./d?listen=127.0.0.1:0&join=,", "./d?listen=127.0.0.1:0&certs=missing",
	"./d?listen=app:secret@127.0.0.1:0", "./d?listen=127.0.0.1:0&join=kvd://app:secret@127.0.0.1:0", "./d?admin_listen=app:secret@127.0.0.1:0",
	"./d?listen=127.0.0.1:0&advertise=app:secret@127.0.0.1:0", "./d?listen=127.0.0.1:0&certs=secret/kvd_" + strings.Repeat("0", 64),
	".0.0.1:0", ".svc", "./127.0.0.1:0", "./d,127.0.0.1:0", "./kvd://127.0.0.1:0/shop", "./d&listen=127.0.0.1:0", "./d keyspace=a", "./d\n", "./d ?keyspace=a",
}

func TestInvalidTargets(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, target := range invalidTargets {
		if _, err := Open(patient(t), target); !errors.Is(err, client.ErrInvalid) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", target, err)
		}
	}
	if left, err := os.ReadDir("."); len(left) > 0 || err != nil {
		t.Errorf("invalid targets created %v: %v", left, err)
	}
}

// TestPaths only parses, because these paths are outside the test's directory.
func TestPaths(t *testing.T) {
	for target, valid := range map[string]bool{
		".": true, "..?keyspace=a": true, "../.d": true, "//d": true, "/d/a=b": true, "/d/a:1/": true, "/d?listen=a:1": true,
		"//a:1": false, "//a:1/shop": false, "/a:1": false, "/d/kvd:/a:1/shop": false,
	} {
		if _, err := parseTarget(target); valid != (err == nil) || isRemote(target) {
			t.Errorf("%q: %v", target, err)
		}
	}
}

func FuzzTarget(f *testing.F) {
	for _, target := range append(invalidTargets, "/d", "./d?listen=a:1&join=a:1,b:1&memory=2GiB") {
		f.Add(target)
	}
	f.Fuzz(func(t *testing.T, target string) {
		switch c, err := parseTarget(target); {
		case err != nil:
			if kv.KindOf(err) != kv.Invalid {
				t.Fatal(err)
			}
		case isRemote(target), !filepath.IsAbs(c.host.Data), c.host.Limits.MemoryBytes < memoryMin/2, c.host.Listen == "" && c.host.Join != nil:
			t.Fatalf("accepted as %+v", c)
		}
	})
}
