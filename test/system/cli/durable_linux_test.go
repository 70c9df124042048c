package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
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
	dir := realTempDir(t)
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
		if left := unsynced(t, c, dir, strings.Fields(words.Replace(line))...); len(left) > 0 {
			t.Errorf("%s: these names are not durable: %v", line, left)
		}
	}
}

// TestDataDirectoryIsSynced checks the names without which a node cannot restart.
func TestDataDirectoryIsSynced(t *testing.T) {
	t.Parallel()
	cluster.NeedStrace(t)
	c := cluster.New(t, 1)
	dir := realTempDir(t)
	const script = `"$0" start --data "$1/new/data" --listen 127.0.0.1:0 2>"$2" &
		until grep -qs ^ready "$2"; do kill -0 $! || exit; sleep 0.1; done; kill -KILL $!`
	left := unsynced(t, c, dir, "sh", "-c", script, c.Binaries.KVD, dir, filepath.Join(t.TempDir(), "log"))
	for _, name := range []string{"new", "new/data", "new/data/store", "new/data/log", "new/data/state"} {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); err != nil || left[path] {
			t.Errorf("%s is missing or not durable: %v", name, err)
		}
	}
}

func realTempDir(t *testing.T) string {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// unsynced traces a command, which must create names below dir. It returns those that still exist
// and whose directory was not synced afterwards.
func unsynced(t *testing.T, c *cluster.Cluster, dir string, command ...string) map[string]bool {
	file := filepath.Join(t.TempDir(), "trace")
	args := []string{"-f", "-y", "-o", file, "-e", "trace=mkdirat,?renameat,renameat2,openat,fsync,fdatasync,syncfs"}
	if r := cluster.Run(t, []string{"KVD_TARGET=" + c.Target()}, "strace", append(args, command...)...); r.Code != 0 {
		t.Fatal(r)
	}
	trace, err := os.ReadFile(file)
	created, left := 0, map[string]bool{}
	for line := range strings.Lines(string(trace)) {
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
	if created == 0 {
		t.Errorf("%q has created nothing: %v", command, err)
	}
	return left
}
