package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		name, before, after string
		same                bool
	}{
		{"comment", "// a\nvar x = 1 // b\n", "// c\n// d\nvar x = /* e */ 1\n", true},
		{"formatting", "var x = 1; var y = 2", "var x=1\n\nvar y=2\n", true},
		{"identifier", "var x = 1", "var y = 1", false},
		{"operator", "var x = 1 + 2", "var x = 1 - 2", false},
		{"string that looks like a comment", `var x = "// a"`, `var x = "// b"`, false},
		{"added code", "var x = 1\n", "var x = 1\nvar y = 2\n", false},
		{"code commented out", "var x = 1\nvar y = 2\n", "var x = 1\n// var y = 2\n", false},
		{"comment that ends a statement", "func f() { return /* a */ g() }", "func f() { return /* a\n*/ g() }", false},
		{"build constraint", "//go:build linux\n\npackage p", "//go:build darwin\n\npackage p", false},
		{"cgo preamble", "// #define N 1\nimport \"C\"", "// #define N 2\nimport \"C\"", false},
		{"no cgo", "// a\nvar x = \"C\"", "// b\nvar x = \"C\"", true},
		{"syntax error", "var x = 1", "var x = 1 /* a", false},
	} {
		if err := compare([]byte(c.before), []byte(c.after)); (err == nil) != c.same {
			t.Errorf("%s: got %v, want same=%v", c.name, err, c.same)
		}
	}
}

func TestRun(t *testing.T) {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(commit string, ok bool, report string) {
		t.Helper()
		var out strings.Builder
		if err := run(&out, dir, commit); (err == nil) != ok || !strings.Contains(out.String(), report) {
			t.Errorf("got %v and %q, want ok=%v and %q", err, &out, ok, report)
		}
	}
	write("a.go", "package a\n")
	for _, args := range []string{"init -q", "add .", "-c user.name=t -c user.email=t@example.com commit -qm a"} {
		if _, err := git(dir, strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
	write("a.go", "// Package a is empty.\npackage a\n")
	write("notes.txt", "")
	expect("HEAD", true, "notes.txt: not a Go file, not compared\n1 changed Go files")
	expect("no-such-commit", false, "")
	write("b.go", "package a\n")
	expect("HEAD", false, "b.go: ")
	write("a.go", "\npackage b\n")
	expect("HEAD", false, "a.go: line 2: a became b")
	if err := os.Remove(filepath.Join(dir, "a.go")); err != nil {
		t.Fatal(err)
	}
	expect("HEAD", false, "a.go: ")
}
