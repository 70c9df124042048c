package upgrade

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestMergesAfterAnUpgrade upgrades a loaded cluster of the previous release, and merges its partitions
// while a load and a watch of that release's kvcli, and a continuous backup, continue.
func TestMergesAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3)
	released, l := startReleased(t, c, previous, 3)
	c.MustCLI(t, "keyspace", "create", "old")
	c.MustCLI(t, "--keyspace", "old", "split", "b", "c")
	db, written := c.Client(t).In("old"), 0
	put := func(keys ...string) (at kv.Timestamp) {
		for _, key := range keys {
			done, err := db.Put(t.Context(), []byte(key), fmt.Append(nil, "value-", written, "."))
			if err != nil {
				t.Fatal(err)
			}
			written, at = written+1, done.Timestamp
		}
		return at
	}
	from, dest := put("a"), filepath.Join(t.TempDir(), "backups")
	var watched bytes.Buffer
	spawn := func(kvcli string, out io.Writer, args ...string) *child.Process {
		cmd := exec.Command(kvcli, append([]string{"--target", c.Target()}, args...)...)
		cmd.Env, cmd.Stdout = cluster.Environment(), out
		p, err := child.Start(cmd, child.Options{Log: filepath.Join(c.Dir, args[0]+".log")})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	watch := spawn(released.KVCLI, &watched, "watch", "--keyspace", "old", "--from", fmt.Sprint(uint64(from)), "--limit", "9")
	spawn(c.Binaries.KVCLI, io.Discard, "backup", "--follow", dest) // the old one would delay the upgrade
	for _, n := range c.Nodes {
		replace(t, c, n, c.Binaries.KVD)
	}
	reachesVersion(t, c, kv.VersionNewest)
	upgraded := put("a", "b", "c")
	c.Eventually(t, "the backup has begun its new chain", func() error {
		s, err := db.Admin().Status(t.Context())
		if err == nil && (s.Backup == nil || s.Backup.Restorable < upgraded) {
			err = fmt.Errorf("its status is %+v", s.Backup)
		}
		return err
	})

	var last kv.Timestamp
	for _, key := range []string{"b", "c"} {
		mergeAt(t, c, db, []byte(key))
		last = put("a", "b", "c")
		mergeAccounts(t, c, db)
	}
	l.end()
	code, err := watch.Wait(cluster.Patience)
	if err != nil || code != 0 {
		t.Fatalf("the watch ended with exit code %d, %v", code, err)
	}
	lines := strings.Split(watched.String(), "\n")
	for i := range 9 {
		if i >= len(lines) || !strings.Contains(lines[i], fmt.Sprint("value-", i+1, ".")) {
			t.Fatalf("the watch has printed:\n%s", &watched)
		}
	}
	c.Eventually(t, "a restore of the last write", func() error {
		if r := c.CLI(t, "restore", dest, "--keyspace", "old", "--as", "restored", "--at", fmt.Sprint(uint64(last))); r.Code != 0 {
			return errors.New(r.String())
		}
		return nil
	})
	for i, key := range []string{"a", "b", "c"} {
		if p, err := db.In("restored").Get(t.Context(), []byte(key)); err != nil || string(p.Value) != fmt.Sprint("value-", 7+i, ".") {
			t.Errorf("%s was restored as %q, %v", key, p.Value, err)
		}
	}
	if all, err := db.Admin().Partitions(t.Context()); len(all) != 1 {
		t.Errorf("%d partitions are left, %v", len(all), err)
	}
	c.Check(t)
}

func mergeAt(t *testing.T, c *cluster.Cluster, db *client.Client, key []byte) {
	c.Eventually(t, "a merge", func() error {
		if _, err := db.Admin().Merge(t.Context(), key); kv.KindOf(err) != kv.NotFound { // after a timeout
			return err
		}
		return nil
	})
}

// mergeAccounts splits and merges the partition of one of the released client's accounts.
func mergeAccounts(t *testing.T, c *cluster.Cluster, db *client.Client) {
	c.Eventually(t, "a merge among the accounts", func() error {
		all, err := db.Admin().Keyspaces(t.Context())
		for _, k := range all {
			n, bank := 0, db.In(k.Name)
			for p, err := range bank.Scan(t.Context(), client.All(), client.Limit(10)) {
				if n++; err == nil && n == 10 {
					if _, err = bank.Admin().Split(t.Context(), p.Key); err == nil {
						_, err = bank.Admin().Merge(t.Context(), p.Key)
					}
					return err
				}
			}
		}
		return errors.Join(err, errors.New("no keyspace has accounts"))
	})
}
