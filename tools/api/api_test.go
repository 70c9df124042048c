package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const released = `package kv
import "time"
const VersionNewest = 8
const Limit = 10
type ID uint64
type Load struct{ Reads, Writes int }
func (Load) Total() int { return 0 }
func Cancel(id ID, after time.Duration) {}
func Open() {}
`

// movedAway is the release after ID and Load have moved to an internal package.
const movedAway = `package kv
import ("time"; "github.com/kvd-db/kvd/internal/lead")
const VersionNewest = 8
const Limit = 10
type ID = lead.ID
type Load = lead.Load
func Cancel(id lead.ID, after time.Duration) {}
func Open() {}
`

const lead = `package lead
type ID uint64
type Load struct{ Reads, Writes, Scans int }
func (Load) Total() int { return 0 }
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
		kv, moved, otel, pb, list = "kv/kv.go", "internal/lead/lead.go", "client/kvotel/otel.go", "proto/kvpb/pb.go", "list.txt"
		breaks                    = "breaks programs written for HEAD: "
	)
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	root, cache := t.TempDir(), t.TempDir()
	base := map[string]string{
		"go.mod": "module " + modulePath + "\ngo 1.26\n", "client/kvotel/go.mod": "module " + modulePath + "/client/kvotel\ngo 1.26\n",
		kv: released, moved: lead, list: "# A comment.\n",
		otel: "package kvotel\nfunc Trace() {}\n", pb: "package kvpb\ntype AdminClient interface{ Status() }\n",
	}
	write(t, root, base)
	for _, args := range []string{"init", "add .", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -m release"} {
		if err := command(root, "git", strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
	edit := func(text, from, to string) string { return strings.Replace(text, from, to, 1) }
	for name, c := range map[string]struct {
		files map[string]string
		want  []string
	}{
		"expected changes": {files: map[string]string{
			kv: edit(released, "= 8", "= 9") + "func New() {}\n", moved: "package lead\n", pb: edit(base[pb], "Status()", "Status(); Split()"),
		}},
		"removed function": {map[string]string{kv: edit(released, "func Open() {}", "")}, []string{breaks + "./kv.Open: removed"}},
		"changed constant": {map[string]string{kv: edit(released, "10", "11")}, []string{breaks + "./kv.Limit: value changed from 10 to 11"}},
		"nested module":    {map[string]string{otel: "package kvotel\n"}, []string{breaks + "./client/kvotel.Trace: removed"}},
		"listed change":    {files: map[string]string{kv: edit(released, "func Open() {}", ""), list: "./kv.Open: removed\n"}},
		"stale line":       {map[string]string{list: "./kv.Open: removed\n"}, []string{"no longer true, remove it from list.txt: ./kv.Open: removed"}},
		"moved types":      {files: map[string]string{kv: movedAway}},
		"moved type lost a field": {
			map[string]string{kv: movedAway, moved: edit(lead, "Writes, ", "")}, []string{breaks + "./kv.Load.Writes: removed"},
		},
		"moved type changed": {
			map[string]string{kv: movedAway, moved: edit(lead, "uint64", "string")}, []string{breaks + "./kv.ID: changed from ID to internal/lead.ID"},
		},
		"signature changed with the move": {
			map[string]string{kv: edit(movedAway, "id lead.ID", "id *lead.ID")},
			[]string{breaks + "./kv.Cancel: changed from func(ID, time.Duration) to func(*internal/lead.ID, time.Duration)"},
		},
	} {
		write(t, root, base)
		write(t, root, c.files)
		got, err := check(root, cache, []release{{commit: "HEAD", list: list}})
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
