package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const releasedKV = `package kv
const VersionNewest = 8
const KeyBytesMax = 10
type Kind int
const Invalid Kind = 1
type Status struct{ Nodes map[string]*Node; secret Message }
type Node struct{ Name, Zone string; Kind Kind }
func (*Node) Live() bool { return true }
type Message struct{ To int }
func (*Message) Size() int { return 0 }
`

const releasedClient = `package client
import "github.com/kvd-db/kvd/kv"
type Admin struct{}
func (*Admin) Status() []kv.Status { return nil }
func (*Admin) send(kv.Message) {}
func Open() {}
`

func write(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCheck releases a small module, changes it, and compares the verdicts.
func TestCheck(t *testing.T) {
	const (
		kv, client, otel, server = "kv/kv.go", "client/client.go", "client/kvotel/otel.go", "internal/server/server.go"
		breaks                   = "breaks programs written for HEAD: "
	)
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	root, cache := t.TempDir(), t.TempDir()
	base := map[string]string{
		"go.mod": "module " + modulePath + "\ngo 1.27\n", "client/kvotel/go.mod": "module " + modulePath + "/client/kvotel\ngo 1.27\n",
		kv: releasedKV, client: releasedClient, acceptedFile: "# A comment.\n",
		otel: "package kvotel\nfunc Trace() {}\n", server: "package server\nfunc Serve() {}\n",
		"client/kvtest/a.go": "package kvtest\n", "client/tuple/a.go": "package tuple\n", "embedded/a.go": "package embedded\n",
	}
	write(t, root, base)
	for _, args := range []string{"init", "add .", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -m release"} {
		if err := command(root, "git", strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
	type files = map[string]string
	edit := func(file string, pairs ...string) files {
		return files{file: strings.NewReplacer(pairs...).Replace(base[file])}
	}
	for name, c := range map[string]struct {
		files files
		want  []string
	}{
		"the server's package":        {files: edit(server, "Serve()", "Run()")},
		"the server's names in kv":    {files: edit(kv, "= 8", "= 9", "To int", "", "Size()", "Bytes()")},
		"removed function":            {edit(client, "Open", "Dial"), []string{breaks + "./client.Open: removed"}},
		"nested module":               {edit(otel, "Trace", "Span"), []string{breaks + "./client/kvotel.Trace: removed"}},
		"documented constant":         {edit(kv, "10", "11"), []string{breaks + "./kv.KeyBytesMax: value changed from 10 to 11"}},
		"exposed field":               {edit(kv, ", Zone", ""), []string{breaks + "./kv.Node.Zone: removed"}},
		"exposed method":              {edit(kv, "Live", "Up"), []string{breaks + "./kv.(*Node).Live: removed"}},
		"constant of an exposed type": {edit(kv, "Invalid", "Bad"), []string{breaks + "./kv.Invalid: removed"}},
		"accepted change":             {files: files{otel: "package kvotel\n", acceptedFile: "./client/kvotel.Trace: removed\n"}},
		"stale line":                  {files{acceptedFile: "./client.Open: removed\n"}, []string{"not true, remove it from " + acceptedFile + ": ./client.Open: removed"}},
	} {
		write(t, root, base)
		write(t, root, c.files)
		got, err := check(root, cache, "HEAD")
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
