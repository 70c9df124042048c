package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestLossesNeedAFlag runs each transfer that leaves out or alters data, without and with the flag that
// accepts it.
func TestLossesNeedAFlag(t *testing.T) { eachVersion(t, lossesNeedAFlag) }

func lossesNeedAFlag(t *testing.T, a *testApp) {
	database, err := os.ReadFile(etcdSnapshot)
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"tree/f":      "x",
		"keyless":     "key,value\na,1\n,2\n",
		"repeated":    "key,value\na,1\na,2\n",
		"twice":       "key,value\na,1\na,1\n",
		"quoted":      "key\tvalue\nq\t\"1\"\n",
		"timed":       "key,value,ttl\nt,1,60\n",
		"encoded":     `{"key":"e","value":"6869","encoding":"hex"}`,
		"wrapped":     `{"items":[{"key":"w","value":"1"}]}`,
		"mixed":       `{"key":"m","flags":0,"value":"eA=="}` + "\n" + `{"key":"n","value":"eA=="}`,
		"expired":     `{"key":"x","value":"1","kvd_expires":"2001-01-01T00:00:00Z"}`,
		"expiring":    `{"key":"r","value":"1","kvd_expires":"2100-01-01T00:00:00Z"}`,
		"timeless":    `{"key":"ttl/k","value":"1"}`,
		"leaseless":   "key,value\nlease/k,1\n",
		"columns":     `{"keys":["a","b"],"values":["1","2"]}`,
		"m/snap/db":   string(database),
		"m/wal/0.tmp": "",
	} {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, name, text)
	}
	if err := os.Symlink("f", "tree/link"); err != nil {
		t.Fatal(err)
	}
	a.must(t, "put", "lease/k", "1", "--lease", strings.TrimSpace(a.must(t, "lease", "grant", "1h", "-o", "raw")))
	a.must(t, "put", "ttl/k", "1", "--ttl", "1h")
	for _, c := range []struct {
		line, remedy string
		code         int
	}{
		{"import --from-dir tree", "--allow-skipped", exitError},
		{"verify --from-dir tree", "--allow-skipped", exitError},
		{"import --csv keyless", "--allow-skipped", exitError},
		{"import --csv repeated", "--allow-replaced", exitError},
		{"verify --csv repeated", "--allow-replaced", exitError},
		{"verify --jsonl timeless", "--without-expiry", exitError},
		{"verify --json timeless --key-field key --value-field value", "--without-expiry", exitError},
		{"verify --csv leaseless", "--without-expiry", exitError},
		{"import --json columns", "--dialect map", exitUsage},
		{"import --csv quoted", "--no-quotes", exitUsage},
		{"import --csv timed", "--without-expiry", exitUsage},
		{"import --jsonl encoded", "--ignore-field encoding", exitUsage},
		{"import --json wrapped", "--records items", exitUsage},
		{"import --jsonl mixed", "--dialect consul", exitUsage},
		{"import --etcd-snapshot m/snap/db --keyspace etcd", "--allow-unclean", exitUsage},
		{"export lease/", "--without-leases", exitError},
		{"export lease/ --csv", "--without-expiry", exitError},
		{"export lease/ --to-dir out", "--without-leases", exitError},
		{"export ttl/ --to-dir out", "--without-expiry", exitError},
	} {
		before := a.must(t, "scan")
		_, talk, code := a.run(strings.Fields(c.line)...)
		if code != c.code || !strings.Contains(strings.ReplaceAll(talk, `"`, ""), c.remedy) {
			t.Errorf("%s: exit code %d, %q; want %d and %s", c.line, code, talk, c.code, c.remedy)
		}
		if code == exitUsage && a.must(t, "scan") != before {
			t.Errorf("%s has written keys of a refused file", c.line)
		}
		a.must(t, strings.Fields(c.line+" "+c.remedy)...)
	}
	a.expect(t, "import --csv twice", exitOK, `"replaced":1`)
	a.expect(t, "import --jsonl expired", exitOK, `"skipped":1`)
	a.expect(t, "import --jsonl expired --strict", exitError, "1 key skipped")
	a.expect(t, "export ttl/", exitOK, "kvd_expires")
	a.expect(t, "import --jsonl expiring --without-expiry", exitOK, `"imported":1`)
	a.expect(t, "verify --jsonl expiring", exitError, "never in the store")
	a.expect(t, "import --jsonl expiring", exitOK, `"imported":1`)
	a.expect(t, "verify --jsonl expiring", exitOK, `"verified":1`)
}

// eachVersion runs a test on a new cluster, and on one that keeps its lifetimes in the expiry index.
func eachVersion(t *testing.T, test func(*testing.T, *testApp)) {
	for _, version := range []kv.Version{kv.VersionNewest, kv.VersionSafeDefaults - 1} {
		t.Run(fmt.Sprint(version), func(t *testing.T) { test(t, servingAppAt(t, version)) })
	}
}

// TestImportReportsOnlyRemovedTTLs covers each way to find the expiring keys: a scan, the reads that replace it
// in a large keyspace, and at version 12 the lookups with which a small keyspace avoids a large index.
func TestImportReportsOnlyRemovedTTLs(t *testing.T) {
	t.Run("rows", func(t *testing.T) { importBeside(t, servingApp(t), 10_000, "sessions", "default") })
	t.Run("index", func(t *testing.T) { importBeside(t, servingAppAt(t, kv.VersionSafeDefaults-1), 3000, "sessions") })
}

// importBeside checks the warning of an import, before and after each keyspace has received n expiring keys.
func importBeside(t *testing.T, a *testApp, n int, keyspaces ...string) {
	t.Chdir(t.TempDir())
	write(t, "rows", "key,value\na,1\nb,1\nc,1\n")
	var many strings.Builder
	for i := range n {
		fmt.Fprintf(&many, `{"key":"%d","value":"","kvd_expires":"2100-01-01T00:00:00Z"}`+"\n", i)
	}
	write(t, "many", many.String())
	a.must(t, "keyspace", "create", "sessions")
	for _, next := range append(keyspaces, "") {
		a.must(t, "put", "a", "0", "--ttl", "1h")
		a.must(t, "put", "b", "0", "--ttl", "1h")
		a.must(t, "del", "b")
		for _, want := range []string{"warning: this import has removed the TTL or lease of 1 key, which will not expire\n", ""} {
			if _, talk, code := a.run("import", "--csv", "rows"); code != exitOK || talk != want {
				t.Errorf("exit code %d, %q; want %q", code, talk, want)
			}
		}
		if next != "" {
			a.must(t, "import", "--jsonl", "many", "--keyspace", next)
		}
	}
}

func TestExportedFilesArePrivate(t *testing.T) {
	a := newTestApp("")
	root := filepath.Join(t.TempDir(), "out")
	a.must(t, "put", "dir/secret", "1")
	for range 2 {
		a.must(t, "export", "--to-dir", root)
		err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s has the mode %v", path, info.Mode())
			}
			return err
		})
		if err = errors.Join(err, os.Chmod(filepath.Join(root, "dir", "secret"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}
