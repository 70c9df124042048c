package importers

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

var packages = flag.String("packages", "", "kvd's packages that the program imports besides client")

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestOlderEtcdClients runs a program with the manual's replace line. Building it is not enough, because
// kvd also raises the version of gRPC, and protobuf names can collide at startup.
func TestOlderEtcdClients(t *testing.T) {
	if *packages == "" {
		t.Skip("it downloads modules: pass -packages, as doc.go shows")
	}
	root, err := cluster.Root()
	succeed(t, err)
	manual, err := os.ReadFile(filepath.Join(root, "docs/build/layers.md"))
	succeed(t, err)
	replace := regexp.MustCompile(`(?m)^replace .* `).Find(manual) // without the version
	imports := "package main\n"
	for name := range strings.FieldsSeq(*packages) {
		imports += fmt.Sprintf("import _ %q\n", "github.com/kvd-db/kvd/"+name)
	}
	etcd := cluster.FreeAddresses(t, 1)[0]
	c := cluster.Start(t, 1, "--etcd-listen", etcd)
	for _, version := range []string{"v3.5.21", "v3.6.4"} {
		t.Run(version, func(t *testing.T) {
			dir := t.TempDir()
			module := fmt.Sprintf("module app\ngo 1.27.0\nrequire go.etcd.io/etcd/client/v3 %s\n%s%[1]s\nreplace github.com/kvd-db/kvd => %[3]q\n", version, replace, root)
			succeed(t, os.CopyFS(dir, os.DirFS("testdata")))
			succeed(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte(module), 0o600))
			succeed(t, os.WriteFile(filepath.Join(dir, "imports.go"), []byte(imports), 0o600))
			for _, args := range []string{"mod tidy", "build -tags invariants"} {
				cmd := exec.CommandContext(t.Context(), "go", strings.Fields(args)...)
				cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off")
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("go %s: %v\n%s", args, err, out)
				}
			}
			if r := cluster.Run(t, nil, filepath.Join(dir, "app"), c.Target(), etcd); r.Stdout != "kvd etcd" {
				t.Error(r)
			}
		})
	}
}
