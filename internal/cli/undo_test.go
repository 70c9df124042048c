package cli

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/literal"
)

// offered returns the command that a message tells the user to run.
func offered(t *testing.T, talk string) string {
	t.Helper()
	_, line, ok := strings.Cut(talk, ", run: ")
	if !ok {
		t.Fatalf("no command is offered: %s", talk)
	}
	line, _, _ = strings.Cut(line, "\n")
	return line
}

// TestOfferedUndo runs the commands that del and the plan print, through a shell and in a script.
func TestOfferedUndo(t *testing.T) {
	a := servingApp(t)
	t.Chdir(t.TempDir())
	a.must(t, "keyspace", "create", "shop")
	target := a.defaults.target
	a.errTTY, a.defaults.target = true, ""
	in := func(args ...string) []string {
		return append(args, "--keyspace", "shop", "--target", target, "--notation")
	}
	for _, prefix := range []string{"p/", `it's "a" $(echo b) \ *`, "-5", "--yes", "@file", "0x41", "~", "#", "é\n\x1b[2J", "\x00\xff", "\x15\x07", ""} {
		// The last byte puts the key outside the range of a tuple that has the bytes of the prefix.
		key, selection := literal.Format([]byte(prefix+"\xff")), []string{"del", "--prefix", literal.Quote([]byte(prefix))}
		if prefix == "" {
			selection = []string{"del", "--all"}
		}
		a.must(t, in("put", key, "v")...)
		_, talk, _ := a.run(in(selection...)...)
		for _, want := range []int{exitNotFound, exitOK} {
			words, err := exec.Command("sh", "-c", `printf '%s\n' `+offered(t, talk)).Output()
			if err != nil {
				t.Fatal(err)
			}
			_, talk, _ = a.run(strings.Split(strings.TrimSpace(string(words)), "\n")[1:]...)
			if _, _, code := a.run(in("get", key)...); code != want {
				t.Fatalf("prefix %q: get exits with %d, want %d, after %s", prefix, code, want, talk)
			}
		}
		talk, _ = a.runScript(strings.Join(in(selection...), " "))
		if got, code := a.runScript(offered(t, talk)+" --yes", "--literal"); code != exitOK {
			t.Fatalf("prefix %q: %s", prefix, got)
		}
		a.must(t, in("get", key)...)
	}
}

func TestUndoIsOfferedOnlyWhereItApplies(t *testing.T) {
	a := servingApp(t)
	for script, terminal := range map[string]bool{
		"del --prefix p": false, "del --prefix p --dry-run": true, "del --prefix q": true, "del --prefix p --to p2": true, "begin\ndel --prefix p\ncommit": true,
	} {
		a.errTTY = terminal
		if got, code := a.runScript("put p1 v\n" + script); code != exitOK || strings.Contains(got, "undo") {
			t.Errorf("%q: exit code %d: %s", script, code, got)
		}
	}
	a = newTestApp("")
	a.connect = func(ctx context.Context, _ string, o connectOptions) (*client.Client, error) {
		o.Token = "" // it would need an encrypted connection
		return a.open(ctx, o)
	}
	a.errTTY = true
	a.must(t, "put", "p1", "v")
	if _, talk, _ := a.run("del", "--prefix", "p", "--token", "secret"); !strings.HasSuffix(offered(t, talk), "--token ...") {
		t.Errorf("the token is not hidden: %s", talk)
	}
}

func TestUndoCommand(t *testing.T) {
	a := servingApp(t)
	a.must(t, "keyspace", "create", "etcd", "--scheme", "revisioned")
	a.must(t, "put", "p/a", "")
	a.must(t, "put", "p/b", "old")
	at := strings.TrimSpace(a.must(t, "del", "p/a", "p/b", "-o", "raw"))
	a.must(t, "put", "p/b", "new")
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"undo p/ --since T@ --until T", `{"restored":1,"removed":0,"already_done":0,"skipped":1,"expired":0,"dry_run":true,"deleted_repeatedly":0,"lease_ended":0}`, exitOK},
		{"undo p/ --after -1m --until -1ms --all-changes", "fencing tokens", exitOK},
		{"undo p/ --after -1m --until T --yes", "skipped p/b\n", exitConflict},
		{"undo p/a --since T --until T --yes", `"already_done":1`, exitOK},
		{"scan -o raw", "p/a\t\np/b\tnew\n", exitOK},
		{"undo p/* --since T --until T --yes", `no key under "p/*" deleted in keyspace "default"`, exitOK},
		{"undo p/ --since T@2020-11-24T10:00:00.123Z --until T", "disagree", exitUsage},
		{"undo p/ --after T --until T", "--since", exitUsage},
		{"undo p/ --after T --since T --until T", "either", exitUsage},
		{"undo p/ --after T", "--until", exitUsage},
		{"undo  --since T --until T", "PREFIX is empty", exitUsage},
		{"undo p/ --after 5 --until T", "looks like a revision", exitUsage},
		{"undo p/ --after -1m --until 5 --keyspace etcd", "not a revision", exitUsage},
		{"undo p/ --after 1 --until 5 --keyspace etcd", "only reached 1", exitError},
	} {
		out, talk, code := a.run(strings.Split(strings.ReplaceAll(c.args, " T", " "+at), " ")...)
		if code != c.code || !strings.Contains(out+talk, c.want) {
			t.Errorf("%s: exit code %d: %s%s", c.args, code, out, talk)
		}
	}
}
