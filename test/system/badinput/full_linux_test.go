package badinput

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// smallDisk puts a node's data on a filesystem of so many MiB; grow makes it larger.
func smallDisk(t *testing.T, n *cluster.Node, size int) (grow func(size int)) {
	t.Helper()
	if err := os.MkdirAll(n.Data, 0o700); err != nil {
		t.Fatal(err)
	}
	options := func(size int) string { return fmt.Sprintf("size=%dm", size) }
	if err := unix.Mount("tmpfs", n.Data, "tmpfs", 0, options(size)); errors.Is(err, os.ErrPermission) {
		t.Skipf("a small disk takes the right to mount a tmpfs: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(n.Data, unix.MNT_DETACH); err != nil {
			t.Errorf("unmounting %s: %v", n.Data, err)
		}
	})
	return func(size int) {
		if err := unix.Mount("tmpfs", n.Data, "tmpfs", unix.MS_REMOUNT, options(size)); err != nil {
			t.Fatal(err)
		}
	}
}

// flood puts large values under keys of their own until one is refused or enough were taken. It
// returns the keys that were acknowledged, and the refusal.
func flood(t *testing.T, c *client.Client, from, most int) (taken int, err error) {
	t.Helper()
	for i := range most {
		if _, err := c.Put(t.Context(), floodKey(from+i), floodValue(from+i)); err != nil {
			return i, err
		}
	}
	return most, nil
}

const floodBytes = 200_000

func floodKey(i int) []byte { return fmt.Appendf(nil, "flood-%06d", i) }

// floodValue does not compress. Otherwise a flush would free the disk again, and whether it stays
// full would depend on the speed of the flood.
func floodValue(i int) []byte {
	value := make([]byte, floodBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value) // it never fails
	return value
}

// readFlood insists on what was acknowledged.
func readFlood(t *testing.T, c *client.Client, n int) {
	t.Helper()
	for i := range n {
		p, err := c.Get(t.Context(), floodKey(i))
		if err != nil || !bytes.Equal(p.Value, floodValue(i)) {
			t.Fatalf("%s, which was acknowledged: %d bytes, %v", floodKey(i), len(p.Value), err)
		}
	}
}

// TestFullDisk: a cluster of one has no space left. It refuses writes with a sentence, serves
// reads, and goes on when there is space, without a restart.
func TestFullDisk(t *testing.T) {
	// An engine that never flushes leaves the log to fill the disk.
	t.Run("log", func(t *testing.T) { fullDisk(t, false, "--memtable-bytes", "128MiB", "--log-keep-bytes", "256MiB") })
	t.Run("log or engine", func(t *testing.T) { fullDisk(t, true) })
}

func fullDisk(t *testing.T, engineMayFill bool, flags ...string) {
	const small, large, most = 24, 400, 1000
	c := cluster.New(t, 1, append(flags, "--headroom-bytes", "off")...) // as if another program took it
	n := c.Nodes[0]
	grow := smallDisk(t, n, small)
	c.Restart(t)
	c.WaitHealthy(t)
	one := c.Client(t)
	taken, err := flood(t, one, 0, most)
	if err == nil {
		t.Fatalf("%d values of %d bytes went onto a disk of %d MiB", most, floodBytes, small)
	}
	t.Logf("after %d values: %v", taken, err)
	// The client resends a refused write until its deadline, and rightly reports an unknown outcome if
	// an attempt is in flight then. On a busy machine that is common, so try often and briefly.
	const brief = 2 * time.Second
	c.Eventually(t, "a refusal that names the disk", func() error {
		return judge(c.CLI(t, "--timeout", brief.String(), "put", "k", "v"), exitError, n.Data, "full", "free some space")
	})
	c.Eventually(t, "a refusal of the kind DiskFull", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), brief)
		defer cancel()
		_, err := one.Put(ctx, []byte("k"), []byte("v"))
		switch kv.KindOf(err) {
		case kv.DiskFull:
			return nil
		case kv.Ambiguous, kv.Timeout: // the node's answer did not arrive in time
		default:
			t.Fatalf("a write to a full disk: %v", err)
		}
		return err
	})
	if engineMayFill {
		// A write is acknowledged once it is in the log. The engine may have had no space to apply the
		// last few, and reads of those wait for space (docs/design/storage.md#limits).
		// They are checked below.
		readFlood(t, one, taken/2)
	} else {
		readFlood(t, one, taken)
	}
	if body, code := ready(t, n); code != http.StatusServiceUnavailable || !strings.Contains(body, n.Data) {
		t.Errorf("/readyz says %d, %q", code, body)
	}
	if s, err := c.Status(t); err != nil || s.Healthy {
		t.Errorf("the status of a cluster with a full disk: %+v, %v", s, err)
	}
	grow(large)
	c.Eventually(t, "a write after space was freed", func() error {
		_, err := one.Put(t.Context(), []byte("k"), []byte("v"))
		return err
	})
	readFlood(t, one, taken)
	c.Eventually(t, "the end of the engine's spell, if it had one", func() error {
		begun, over := strings.Count(n.Log(), "storage engine unhealthy"), strings.Count(n.Log(), "storage engine healthy again")
		if begun > 2 || strings.Count(n.Log(), "background flush or compaction") > begun {
			t.Errorf("the engine tells of a full disk again and again:\n%s", n.LogTail())
		} else if over != begun {
			return fmt.Errorf("begun %d times, over %d times", begun, over)
		}
		return nil
	})
	n.Kill(t)
	n.Restart(t)
	readFlood(t, c.Client(t), taken)
}

// TestStartOnFullDisk: a node that comes back to a disk without a free byte says what it waits for, once, can be
// stopped, and starts as soon as there is space.
func TestStartOnFullDisk(t *testing.T) {
	const small, large = 24, 400
	c := cluster.New(t, 1)
	n := c.Nodes[0]
	grow := smallDisk(t, n, small)
	c.Restart(t)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "k", "v")
	n.Kill(t)
	filler, err := os.Create(n.File("filler"))
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = filler.Write(make([]byte, 4096))
	}
	if cerr := filler.Close(); cerr != nil || !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the disk: %v, %v", err, cerr)
	}
	const waits, goesOn = "the storage engine is waiting for free space", "the storage engine has resumed"
	said := func(times int, words string) {
		c.Eventually(t, words, func() error {
			if got := strings.Count(n.Log(), words); got != times {
				return fmt.Errorf("the log says %q %d times, not %d:\n%s", words, got, times, n.LogTail())
			}
			return nil
		})
	}
	n.Launch(t)
	said(1, waits)
	if code := n.Stop(t); code != exitInterrupted {
		t.Errorf("told to stop while it waited, it ended with %d:\n%s", code, n.LogTail())
	}
	n.Launch(t)
	said(2, waits)
	grow(large)
	n.WaitReady(t)
	said(1, goesOn)
	if got := c.MustCLI(t, "get", "k", "-o", "raw"); got != "v\n" {
		t.Errorf("the value is %q", got)
	}
}

func ready(t *testing.T, n *cluster.Node) (body string, code int) {
	t.Helper()
	resp, err := http.Get("http://" + n.Admin + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b), resp.StatusCode
}

// lead has a node lead the partition of the default keyspace.
func lead(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	c.Eventually(t, "a move of the leader", func() error {
		all, err := c.Partitions(t)
		for _, p := range all {
			if p.Keyspace == client.KeyspaceDefault && p.Leader != n.ID {
				err = errors.New(c.CLI(t, "move-leader", fmt.Sprint(p.ID), "--to", fmt.Sprint(n.ID)).String())
			}
		}
		return err
	})
}

// TestOneFullDisk: one node of three has no space left. It hands over what it leads, the others
// go on, and it catches up when there is space.
func TestOneFullDisk(t *testing.T) {
	const small, large, most = 24, 600, 250 // the flood is twice as large as the small disk
	c := cluster.New(t, 3)
	n := c.Nodes[0]
	grow := smallDisk(t, n, small)
	c.Restart(t)
	c.WaitHealthy(t)
	lead(t, c, n)
	one, taken := c.Client(t), 0
	c.Eventually(t, "all values written", func() error {
		count, err := flood(t, one, taken, most-taken)
		taken += count
		var ambiguous *client.AmbiguousError
		if err != nil && kv.KindOf(err) != kv.DiskFull && kv.KindOf(err) != kv.Unavailable && !errors.As(err, &ambiguous) {
			t.Fatalf("after %d values: %v", taken, err)
		}
		return err
	})
	c.Eventually(t, "the node says that it is full", func() error { // it is behind the others, and may have found room once more
		if body, code := ready(t, n); code != http.StatusServiceUnavailable || !strings.Contains(body, "full") {
			return fmt.Errorf("/readyz says %d, %q", code, body)
		}
		return nil
	})
	c.Eventually(t, "the others lead", func() error {
		all, err := c.Partitions(t)
		for _, p := range all {
			if p.Leader == n.ID {
				err = fmt.Errorf("partition %d is led by node %d, whose disk is full", p.ID, n.ID)
			}
		}
		return err
	})
	readFlood(t, one, taken)
	grow(large)
	c.Eventually(t, "the node catches up", func() error {
		if body, code := ready(t, n); code != http.StatusOK {
			return errors.New(body)
		}
		return nil
	})
	c.WaitHealthy(t)
	c.Check(t)
	readFlood(t, one, taken)
}

// TestAllDisksFill: new data is refused while everything else works, and a drop makes room.
func TestAllDisksFill(t *testing.T) {
	const small, most = 96, 1000
	ctx, c := t.Context(), cluster.New(t, 3)
	for _, n := range c.Nodes {
		smallDisk(t, n, small)
	}
	c.Restart(t)
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", "logs")
	c.MustCLI(t, "put", "k", "v")
	one := c.Client(t)
	lease, err := one.GrantLease(ctx, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := one.Put(ctx, []byte("leased"), nil, client.WithLease(lease)); err != nil {
		t.Fatal(err)
	}
	logs, taken := one.In("logs"), 0
	c.Eventually(t, "a refusal that lasts", func() error { // the log gives space back after each flush
		count, err := flood(t, logs, taken, most)
		if taken += count; !errors.Is(err, client.ErrDiskFull) || !strings.Contains(err.Error(), "free some space") {
			return fmt.Errorf("after %d values: %v", taken, err)
		}
		if r := c.CLI(t, "status"); !strings.Contains(r.String(), "headroom") {
			return errors.New(r.String())
		}
		return nil
	})
	readFlood(t, logs, taken)
	c.MustCLI(t, "del", "k")
	if n, err := logs.DeleteInBatches(ctx, client.Key(floodKey(0)), nil); n != 1 || err != nil {
		t.Errorf("a deletion in batches removed %d keys: %v", n, err)
	}
	if err := lease.Revoke(ctx); err != nil {
		t.Fatal(err)
	}
	c.Eventually(t, "the key of the lease expires", func() error {
		if _, err := one.Get(ctx, []byte("leased")); !errors.Is(err, client.ErrNotFound) {
			return fmt.Errorf("it is still there: %v", err)
		}
		return nil
	})
	c.MustCLI(t, "keyspace", "drop", "logs", "--yes")
	again := 0
	c.Eventually(t, "room for half as much again", func() error {
		count, err := flood(t, one, again, taken/2-again)
		again += count
		return err
	})
}
