package commands

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/cluster"
)

var (
	// createsName matches the start of a call that creates a name, which is its last string.
	createsName = regexp.MustCompile(`(?:mkdirat|renameat2?)\(.*"([^"]+)"|openat\(.*"([^"]+)".*O_CREAT`)
	syncsPath   = regexp.MustCompile(`(fsync|fdatasync|syncfs)\(\d+<([^>]+)>`)
)

// TestNewNamesAreSynced traces commands, and checks that each file or directory that they leave
// behind is followed by a sync of the directory that contains it.
func TestNewNamesAreSynced(t *testing.T) {
	t.Parallel()
	cluster.NeedStrace(t)
	c := cluster.Start(t, 1)
	c.MustCLI(t, "put", "a/b", "1")
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	words := strings.NewReplacer("kvcli", c.Binaries.KVCLI, "kvd", c.Binaries.KVD, "$dir", dir, "$data", c.Nodes[0].File())
	for _, line := range []string{
		"kvd cert ca --out $dir/new/ca",
		"kvd cert node --ca $dir/new/ca --out $dir/nodes/1 127.0.0.1",
		"kvd cert node --ca $dir/new/ca --out $dir/nodes/1 --renew 127.0.0.1",
		"kvd cert client --ca $dir/new/ca --out $dir/users/ann ann",
		"kvcli backup $dir/backups/2030/monday",
		"kvcli export --to-dir $dir/exports/all",
		"kvd recover describe --data $data --out $dir/survivor",
	} {
		if strings.HasPrefix(line, "kvd recover") {
			c.Nodes[0].Stop(t)
		}
		trace := filepath.Join(t.TempDir(), "trace")
		args := []string{"-f", "-y", "-o", trace, "-e", "trace=mkdirat,?renameat,renameat2,openat,fsync,fdatasync,syncfs"}
		if r := cluster.Run(t, []string{"KVD_TARGET=" + c.Target()}, "strace", append(args, strings.Fields(words.Replace(line))...)...); r.Code != 0 {
			t.Fatal(r)
		}
		text, err := os.ReadFile(trace)
		if err != nil {
			t.Fatal(err)
		}
		if created, left := unsynced(string(text), dir); created == 0 || len(left) > 0 {
			t.Errorf("%s has created %d names, of which these are not durable: %v", line, created, left)
		}
	}
}

// unsynced counts the names below dir that a trace has created and that still exist. It returns
// those whose directory was not synced afterwards.
func unsynced(trace, dir string) (created int, left map[string]bool) {
	left = map[string]bool{}
	for line := range strings.Lines(trace) {
		if m := createsName.FindStringSubmatch(line); m != nil && !strings.Contains(line, "= -1") {
			if _, err := os.Stat(m[1] + m[2]); err == nil && strings.HasPrefix(m[1]+m[2], dir) {
				left[m[1]+m[2]] = true
				created++
			}
		} else if m := syncsPath.FindStringSubmatch(line); m != nil {
			for name := range left {
				if m[1] == "syncfs" || filepath.Dir(name) == m[2] {
					delete(left, name)
				}
			}
		}
	}
	return created, left
}
