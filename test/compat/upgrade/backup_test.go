package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// A backup's archive holds the destination of a follower, and the store that it followed. That store
// retains its versions for ten years, the maximum, so that the log can still be continued.
const destination = "destination"

var retainAll = []string{"--retention", "87600h"}

// TestBackupOfReleaseIsRestoredAndContinued restores a release's full backup and log. This tree's
// follower then continues the log, and both the new end and the old points must be restorable.
func TestBackupOfReleaseIsRestoredAndContinued(t *testing.T) {
	eachReleaseFrom(t, third, restoreAndContinue)
}

func restoreAndContinue(t *testing.T, r release) {
	// The conversion of the expiry index would begin a new chain.
	c, etcd := newNode(t, r, append(holdAt(previous.version), retainAll...)...)
	must(t, unpack(r.file("backup.tar.gz"), c.Dir))
	dir := filepath.Join(c.Dir, destination)
	restores := func(name, answers string, args ...string) {
		t.Run(name, func(t *testing.T) {
			fresh, etcd := newNode(t, r)
			fresh.Restart(t)
			fresh.WaitHealthy(t)
			fresh.MustCLI(t, append([]string{"restore", dir, "--revisions", "exact"}, args...)...)
			checkAnswers(t, fresh, etcd, answers)
			if r.version >= fifth.version {
				checkProtection(t, fresh)
			}
		})
	}
	restores("as released", r.file("backup.txt"))
	before := intervals(t, c)

	c.Restart(t)
	c.WaitHealthy(t)
	follower := follow(t, c, dir)
	change(t, c, etcd, 3)
	awaitRestorable(t, c)
	follower.Kill()
	after := intervals(t, c)
	if len(after) != 1 || after[0].From != before[0].From {
		t.Fatalf("the follower did not continue the log: the intervals were %v, and are %v", before, after)
	}
	newest := filepath.Join(t.TempDir(), "newest.txt")
	saveAnswers(t, c, etcd, newest, backupQuestions...)
	restores("at the new end", newest)
	// The third release wrote no segment when it stopped, so only the time that has passed shows that
	// its last revisions precede a point. The store was idle for three seconds.
	end, err := time.Parse(time.RFC3339Nano, before[0].To)
	if must(t, err); r == third {
		end = end.Add(2300 * time.Millisecond)
	}
	restores("at the old end", r.file("backup.txt"), "--at", end.Format(time.RFC3339Nano))
}

// backupQuestions omit versions, which a restore changes.
var backupQuestions = []string{
	"scan -o raw", "scan --keys-only -o raw", "--keyspace hashed scan -o raw", "--keyspace expiring get long -o raw", "--keyspace expiring count",
	"user list", "etcd 6", "etcd 7", "etcd 13", "etcd newest",
}

// TestWriteBackup has a release take a full backup and log further changes. The last changes are only
// in the store, as if the follower had been stopped for an upgrade.
func TestWriteBackup(t *testing.T) {
	r := releaseToWrite(t, third)
	c, etcd := newNode(t, r, retainAll...)
	c.Binaries = cluster.BuildReleased(t, r.commit)
	c.Restart(t)
	reachesVersion(t, c, r.version)
	writeVersion8(t, c, etcd)
	c.MustCLI(t, "keyspace", "create", "hashed", "--scheme", "hash", "--partitions", "2")
	if r.version >= fifth.version {
		writeRestrictions(t, c)
	}
	change(t, c, etcd, 0)
	const dir = "/tmp/kvd-backup" // the store records this path, so it is the same on every machine
	must(t, os.Mkdir(dir, 0o700))
	defer os.RemoveAll(dir)
	follower := follow(t, c, dir)
	awaitRestorable(t, c)
	if r.version >= fourth.version { // the log continues across a merge
		c.MustCLI(t, "merge", "m")
	}
	change(t, c, etcd, 1)
	awaitRestorable(t, c)
	child.Stop(cluster.Patience, follower)
	saveAnswers(t, c, etcd, r.file("backup.txt"), backupQuestions...)
	c.Nodes[0].Stop(t)
	time.Sleep(3 * time.Second) // a restore to a time may leave out the revisions of the last two seconds
	c.Restart(t)
	change(t, c, etcd, 2)
	c.KillAll(t)
	must(t, os.CopyFS(filepath.Join(c.Dir, destination), os.DirFS(dir)))
	must(t, os.Remove(c.Nodes[0].Data+".log"), pack(c.Dir, r.file("backup.tar.gz")))
}

// change adds, overwrites and deletes keys in each kind of keyspace.
func change(t *testing.T, c *cluster.Cluster, etcd grpc.ClientConnInterface, round int) {
	for _, space := range []string{"default", "hashed"} {
		run(t, c, space, fmt.Sprintf("begin\nput a%d added%[1]d\nput b%[1]d doomed%[1]d\nput z round%[1]d\ndel b%d\ncommit\n", round, round-1))
	}
	c.MustCLI(t, "--keyspace", "expiring", "put", fmt.Sprint("key", round), "1", "--ttl", decades.String())
	putRevisioned(t, etcd, &pb.PutRequest{Key: fmt.Append(nil, "round", round), Value: []byte("v"), Lease: etcdLease})
	_, err := pb.NewKVClient(etcd).DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: fmt.Append(nil, "k", round)})
	must(t, err)
}

func follow(t *testing.T, c *cluster.Cluster, dir string) *child.Process {
	cmd := exec.Command(c.Binaries.KVCLI, "--target", c.Target(), "backup", "--follow", dir)
	cmd.Env, cmd.Stderr = cluster.Environment(), t.Output()
	p, err := child.Start(cmd, child.Options{})
	must(t, err)
	t.Cleanup(p.Kill)
	return p
}

// awaitRestorable waits until the destination covers the present.
func awaitRestorable(t *testing.T, c *cluster.Cluster) {
	db := c.Client(t)
	now, err := db.Snapshot(t.Context())
	must(t, err)
	defer now.Close()
	c.Eventually(t, "the follower catches up", func() error {
		s, err := db.Admin().Status(t.Context())
		if err == nil && (s.Backup == nil || s.Backup.Restorable < now.Timestamp()) {
			err = errors.New("it has not reported the present as restorable")
		}
		return err
	})
}

// interval is a row of kvcli backup list.
type interval struct {
	From string `json:"from"`
	To   string `json:"to"`
}

func intervals(t *testing.T, c *cluster.Cluster) (all []interval) {
	for line := range strings.Lines(c.MustCLI(t, "backup", "list", filepath.Join(c.Dir, destination), "-o", "jsonl")) {
		all = append(all, interval{})
		must(t, json.Unmarshal([]byte(line), &all[len(all)-1]))
	}
	return all
}
