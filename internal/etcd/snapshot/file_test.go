package snapshot

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// saved is what etcdctl snapshot save has saved from etcd 3.7.3: after a compaction to revision 6, with a lease.
const saved = "testdata/etcd-3.7.3.db"

// listing is a file as text.
func listing(f *File) (string, error) {
	var b strings.Builder
	for c, err := range f.Changes() {
		switch {
		case err != nil:
			return "", err
		case c.Deleted:
			fmt.Fprintf(&b, "%d %s deleted\n", c.ModRevision, c.Key)
		default:
			fmt.Fprintf(&b, "%d %s=%s created %d version %d lease %x\n", c.ModRevision, c.Key, c.Value, c.CreateRevision, c.Version, int64(c.Lease))
		}
	}
	for l, err := range f.Leases() {
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "lease %x %v\n", int64(l.ID), l.TTL)
	}
	o, err := f.Others()
	fmt.Fprintf(&b, "compacted %d, checked %v, %+v\n", f.Compacted, f.Checked, o)
	return b.String(), err
}

func list(path string) (string, error) {
	f, err := Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return listing(f)
}

// TestFileOfEtcd: a file of a real etcd is read whole, with its checksum and without.
func TestFileOfEtcd(t *testing.T) {
	const want = `4 a=2 created 2 version 2 lease 0
5 leased=x created 5 version 1 lease 3fb3a29db5655206
6 b deleted
7 c=1 created 7 version 1 lease 0
8 c deleted
9 c=2 created 9 version 1 lease 0
10 a=3 created 2 version 3 lease 0
11 k1=v1 created 11 version 1 lease 0
12 k2=v2 created 12 version 1 lease 0
13 k3=v3 created 13 version 1 lease 0
14 k4=v4 created 14 version 1 lease 0
15 k5=v5 created 15 version 1 lease 0
lease 3fb3a29db5655206 5m0s
compacted 6, checked true, {Members:1 Alarms:0 Users:0 Roles:0}
`
	got, err := list(saved)
	if err != nil || got != want {
		t.Errorf("%v\n%s", err, got)
	}
	b, err := os.ReadFile(saved)
	if err != nil {
		t.Fatal(err)
	}
	plain := write(t, b[:len(b)-32])
	if got, err := list(plain); err != nil || got != strings.Replace(want, "checked true", "checked false", 1) {
		t.Errorf("without a checksum: %v\n%s", err, got)
	}
}

func write(t *testing.T, b []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestBadFiles: what is wrong with a file is said in a word, with its name.
func TestBadFiles(t *testing.T) {
	b, err := os.ReadFile(saved)
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(b)
	flipped[len(b)/2] ^= 1
	for _, c := range []struct {
		path, want string
	}{
		{filepath.Join(t.TempDir(), "none"), "no such file"},
		{t.TempDir(), "not a regular file"},
		{write(t, nil), "not an etcd snapshot file"},
		{write(t, []byte("key=value\n")), "not an etcd snapshot file"},
		{write(t, bytes.Repeat([]byte("key=value\n"), 10_000)), "not an etcd snapshot file"},
		{write(t, b[:14_000]), "the file is truncated: it has 14000 of 20480 bytes"},
		{write(t, b[:8192+32]), "the file is truncated: it has 8192 of 20480 bytes"},
		{write(t, flipped), "checksum mismatch"},
	} {
		if _, err := list(c.path); kv.KindOf(err) != kv.Invalid || !strings.Contains(fmt.Sprint(err), c.want) || !strings.Contains(fmt.Sprint(err), c.path) {
			t.Errorf("%v; want %q", err, c.want)
		}
	}
}

// FuzzFile: whatever is in a file, reading it comes to an end without a panic.
func FuzzFile(f *testing.F) {
	b, err := os.ReadFile(saved)
	if err != nil {
		f.Fatal(err)
	}
	b = b[:len(b)-32] // a damaged file with a checksum is refused at once
	f.Add(0, []byte{})
	for page := range len(b) / 4096 {
		for _, at := range []int{8, 10, 12, 16, 20, 24, 28, 32, 40} {
			f.Add(page*4096+at, []byte{0xff})
			f.Add(page*4096+at, []byte{2, 0, 0, 0, 0, 0, 0, 0})
		}
	}
	f.Fuzz(func(t *testing.T, at int, damage []byte) {
		if at < 0 || at > len(b) {
			return
		}
		damaged := bytes.Clone(b)
		copy(damaged[at:], damage)
		if x, err := readAt(bytes.NewReader(damaged), int64(len(damaged))); err == nil {
			_, _ = listing(x) // it comes to an end
			_, _, _ = x.Applied()
			_, _ = x.Members()
		}
	})
}
