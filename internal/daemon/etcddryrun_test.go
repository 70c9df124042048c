package daemon

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEtcdDryRun(t *testing.T) {
	archive, err := zip.OpenReader("../etcd/takeover/testdata/members.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	dir := t.TempDir()
	if err := os.CopyFS(dir, archive); err != nil {
		t.Fatal(err)
	}
	listing := func() (all string) {
		if err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil {
				all += fmt.Sprintln(path, info.Size(), info.ModTime())
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return all
	}
	before := listing()
	for _, x := range []struct {
		member, flags, headroom string
		code                    int
		want                    []string
	}{
		{"old", "--auto-tls --listen-client-urls=https://127.0.0.1:0 --enable-v2", "1MiB", exitOK, []string{"MiB needed", "Expected pause", "--enable-v2 has no effect", "is ready"}},
		{"a", "", "1MiB", exitOK, []string{"is ready"}},
		{"c", "--force-new-cluster", "1MiB", exitError, []string{"would drop 2 other members"}},
		{"old", "", "1000000GiB", exitError, []string{"free some space"}},
		{"missing", "", "1MiB", exitError, []string{"holds no data of etcd"}},
		{
			"crashed", "--proxy=on --log-level=loud --bcrypt-cost=20 --auth-token=jwt --listen-client-urls=https://127.0.0.1:0 --cert-file=lost.crt --key-file=lost.key", "1MiB",
			exitError,
			[]string{"--proxy", "--log-level", "--bcrypt-cost", "--auth-token", "lost.", "may lack acknowledged writes"},
		},
	} {
		c := namedEtcd(t, append(strings.Fields(x.flags), "--dry-run", "--listen-peer-urls=http://127.0.0.1:0", "--data-dir", filepath.Join(dir, x.member))...)
		c.Env = append(c.Env, "KVD_HEADROOM_BYTES="+x.headroom)
		out, err := c.Output()
		for _, want := range x.want {
			if c.ProcessState.ExitCode() != x.code || !strings.Contains(string(out), want) {
				t.Errorf("%s: %v, want the exit code %d and %q:\n%s", x.member, err, x.code, want, out)
			}
		}
	}
	if after := listing(); after != before {
		t.Errorf("the files have changed from\n%s\nto\n%s", before, after)
	}
}
