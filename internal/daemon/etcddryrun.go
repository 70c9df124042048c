package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/internal/etcd/api"
	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/etcd/takeover"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// The costs of an import. docs/etcd/migrating.md compares the estimates with measurements.
const (
	moveStartTime        = 3 * time.Second // forming the cluster, and creating the keyspace
	moveChangesPerSecond = 50_000
	moveBytesPerSecond   = 30 << 20
	moveBytesPerChange   = 64 // revisions and framing
)

// dryRunEtcd prints what a move of this member would meet, and fails if there is an obstacle.
func dryRunEtcd(ctx context.Context, e *flags.Config, w io.Writer) error {
	o := takeover.Options{
		DataDir: e.DataDir, WALDir: e.WALDir, StoreDir: filepath.Join(e.DataDir, etcdStoreDir), ServedV2: e.ServedV2,
	}
	s := &takeover.Survey{Obstacles: e.Refusals, Notes: e.Warnings}
	s.Inspect(ctx, o, host.InCluster(o.StoreDir))
	for _, i := range e.Ignored {
		s.Note("--%s has no effect: %s", i.Flag, i.Reason)
	}
	if e.Cluster.ForceNew && len(s.Others) > 0 {
		s.Block(kv.Errorf(kv.Denied, "--force-new-cluster would drop %d other members, and the writes that only they have; remove it, unless they are lost", len(s.Others)))
	}
	storage := surveySettings(s, *e)
	if e.QuotaBytes > 0 && s.Bytes > e.QuotaBytes {
		s.Note("the data exceeds --quota-backend-bytes, so kvd may reject writes; compact etcd, or raise the quota")
	}
	var out strings.Builder
	if s.ReadTime > 0 {
		state := map[bool]string{true: "running", false: "stopped"}[s.Running]
		fmt.Fprintf(&out, "Member:         %q, %s, in %s\n", e.Name, state, e.DataDir)
		fmt.Fprintf(&out, "Data:           %d versions of keys, %d MiB\n", s.Changes, s.Bytes>>20)
		fmt.Fprintf(&out, "Disk space:     %s\n", surveyDisk(s, o.StoreDir, storage))
		importing := time.Duration(s.Changes/moveChangesPerSecond+s.Bytes/moveBytesPerSecond) * time.Second
		fmt.Fprintf(&out, "Expected pause: about %v from the start of the last member\n", (moveStartTime + s.ReadTime + importing).Round(time.Second))
	}
	for _, note := range s.Notes {
		fmt.Fprintf(&out, "Note:           %s\n", note)
	}
	for _, err := range s.Obstacles {
		fmt.Fprintf(&out, "Obstacle:       %s\n", errorMessage(err))
	}
	if len(s.Obstacles) == 0 {
		out.WriteString("This member is ready for the move. Nothing was changed.\n")
	}
	if _, err := io.WriteString(w, out.String()); err != nil || len(s.Obstacles) == 0 {
		return err
	}
	return kv.Errorf(kv.Unavailable, "this member is not ready for the move; remove the obstacles, and repeat the dry run")
}

// surveySettings makes the checks that a start makes after parsing, and returns the store's settings.
func surveySettings(s *takeover.Survey, e flags.Config) (storage host.Storage) {
	for _, f := range []*certs.Files{e.ClientTLS, e.PeerTLS} {
		if f != nil && !f.SelfSigned && f.Cert != "" {
			_, err := certs.OpenFiles(*f)
			s.Block(err)
		}
	}
	_, err := api.ParseAuthToken(e.Auth.Token)
	s.Block(err)
	for _, output := range e.Log.Outputs {
		if output != "stderr" && output != "stdout" {
			s.Block(checkWritable(output))
		}
	}
	// etcdConfig would create a missing data directory and self-signed certificates.
	if _, err := os.Stat(e.DataDir); err != nil || len(e.Cluster.Listen) == 0 || s.Block(e.Adopt(s.Own, s.Others)) {
		return storage
	}
	e.ClientTLS = nil
	e.PeerTLS = nil
	c, err := etcdConfig(&e, os.Environ())
	s.Block(err)
	if c != nil {
		storage = c.host.Storage
	}
	return storage
}

// selfOrParent returns the directory of a path that does not exist yet, and otherwise the path.
func selfOrParent(path string) string {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return filepath.Dir(path)
	}
	return path
}

func checkWritable(path string) error {
	if err := unix.Access(selfOrParent(path), unix.W_OK); err != nil {
		return kv.Errorf(kv.Invalid, "cannot write %s: %v; run as etcd's user, or correct the permissions", path, err)
	}
	return nil
}

// surveyDisk compares the space that the import needs with the free space, and describes both.
func surveyDisk(s *takeover.Survey, store string, o host.Storage) string {
	s.Block(checkWritable(store))
	free, size := host.DiskSpace(selfOrParent(store)) // some network filesystems report no size

	segments := 2 * cmp.Or(o.LogSegmentBytes, wal.SegmentBytesDefault)
	// As in package host.
	headroom := min(segments+2*cmp.Or(o.MemTableBytes, mvcc.MemTableBytesDefault)+min(size/100, 1<<30), size/4)
	// The data may be in the log, and in both the input and the output of a compaction.
	data := s.Bytes + s.Changes*moveBytesPerChange
	needed := 2*data + min(data, cmp.Or(o.LogKeepBytes, host.LogKeepBytesDefault)) +
		segments + cmp.Or(o.ReserveBytes, host.ReserveBytesDefault) + cmp.Or(o.HeadroomBytes, headroom)
	if size == 0 {
		return fmt.Sprintf("%d MiB needed; the free space is unknown", needed>>20)
	}
	if free < needed {
		s.Block(kv.Errorf(kv.DiskFull, "the disk of %s lacks %d MiB; free some space, or compact and defragment etcd", store, (needed-free)>>20+1))
	}
	return fmt.Sprintf("%d MiB needed, %d MiB free", needed>>20, free>>20)
}
