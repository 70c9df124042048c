package dropin

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestOpenStack(t *testing.T) {
	const python = "/usr/bin/python3" // the one that has Debian's packages
	onBoth(t, func(t *testing.T, program string) {
		if command(python, "-c", "import etcd3gw, tooz").Run() != nil {
			t.Fatal("install python3-etcd3gw and python3-tooz")
		}
		c := startCluster(t, program, serverCerts{})
		if out, err := command(python, append([]string{"testdata/openstack.py"}, c.addresses()...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	})
}

// TestNodeClient runs the test suite of the npm package etcd3. Every test that passes on etcd must
// pass on kvd.
func TestNodeClient(t *testing.T) {
	checkout := os.Getenv("ETCD3")
	if checkout == "" {
		t.Skip("ETCD3 is not set")
	}
	var control []string
	onBoth(t, func(t *testing.T, program string) {
		dir := filepath.Join(checkout, "src/test/certs")
		c := startCluster(t, program, serverCerts{dir + "/certs/ca.crt", dir + "/certs/etcd0.localhost.crt", dir + "/private/etcd0.localhost.key"})
		passed, failed := runMocha(t, checkout, c.addresses()[(c.leader()+1)%len(c.members)])
		t.Logf("%d tests passed, and %d failed", len(passed), len(failed))
		if control == nil {
			control = passed
		}
		for _, f := range failed {
			t.Logf("%s: %s", f.FullTitle, f.Err.Message)
		}
		for _, title := range control {
			if !slices.Contains(passed, title) {
				t.Errorf("passes only on etcd: %s", title)
			}
		}
		if len(passed) <= len(failed) {
			t.Error("the suite does not work")
		}
	})
}

type mochaTest struct {
	FullTitle string
	Err       struct{ Message string }
}

// runMocha runs a copy of the compiled suite. The suite expects that nothing listens on port 1, so
// the copy uses a port that is known to be free instead.
func runMocha(t *testing.T, checkout, address string) (passed []string, failed []mochaTest) {
	dir, unused := t.TempDir(), cluster.FreeAddresses(t, 1)[0]
	noError(t, os.CopyFS(filepath.Join(dir, "lib"), os.DirFS(filepath.Join(checkout, "lib"))))
	for _, name := range []string{"node_modules", "proto", "src", ".mocharc.js"} {
		noError(t, os.Symlink(filepath.Join(checkout, name), filepath.Join(dir, name)))
	}
	files, _ := filepath.Glob(filepath.Join(dir, "lib/test/*.js"))
	for _, name := range files {
		text, err := os.ReadFile(name)
		noError(t, err)
		noError(t, os.WriteFile(name, []byte(strings.ReplaceAll(string(text), "'127.0.0.1:1'", "'"+unused+"'")), 0o600))
	}
	mocha := command("node", "node_modules/mocha/bin/mocha.js", "--reporter", "json", "--reporter-option", "output=report.json")
	mocha.Dir, mocha.Env = dir, append(mocha.Env, "ETCD_ADDR="+address, "ETCD_VERSION=3.7.3")
	out, _ := mocha.CombinedOutput() // the report lists the failures
	var report struct{ Passes, Failures []mochaTest }
	if text, err := os.ReadFile(filepath.Join(dir, "report.json")); err != nil || json.Unmarshal(text, &report) != nil {
		t.Fatalf("mocha wrote no report: %s", out)
	}
	for _, p := range report.Passes {
		passed = append(passed, p.FullTitle)
	}
	return passed, report.Failures
}
