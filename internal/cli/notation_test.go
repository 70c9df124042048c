package cli

import (
	"strings"
	"testing"
)

// TestShellNotationNeedsAFlag puts each notation in each place that takes a key or a value.
func TestShellNotationNeedsAFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "file", "private")
	inline := []string{"0x41", "b64:QQ==", `"A"`, `@("A")`}
	all := append([]string{"@file", "-"}, inline...)
	for line, words := range map[string][]string{
		"put X v": all, "append X v": all, "append k X": all, "put k X": all, "put X --value-file file": all, "get X": all, "get k X": all, "del X": all, "add X 1": all,
		"cas X --expect-absent v": all, "cas k --expect-absent X": all, "cas k --expect-value X v": all,
		"del --prefix X": all, "del --from X": all, "del --to X": all, "scan X": all, "scan --from X": all, "count --to X": all,
		"export X": all, "watch X": all, "history X": all, "edit X": all, "ttl X": all, "renew X 1h": all, "locate X": all, "locks X": all,
		"split X": all, "merge X": all, "undo X --after -2m --until -1m": all, "explain put k X": all,
		"list X": inline, "list --after X": inline, "list --delimiter X": inline, "elect g X": inline, "join g m X": inline,
		"user grant u read default X": inline, "keyspace create k --split-at a,X": inline, "import --from-dir . --prefix X": inline,
	} {
		for _, word := range words {
			a := newTestApp("input")
			args := strings.Fields(strings.Replace(line, "X", word, 1))
			if _, talk, code := a.run(args...); code != exitUsage || a.connects > 0 || !strings.Contains(talk, "--literal") || !strings.Contains(talk, "--notation") {
				t.Errorf("%q: exit code %d after %d connections: %s", args, code, a.connects, talk)
			}
		}
	}
}

func TestFlagsSayWhatAnArgumentMeans(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "file", "0x00\n")
	for line, want := range map[string]string{
		"put k 0x41 --literal": "0x41", "put k 0x41 --notation": "A", "put k @file --notation": "0x00\n", "put k - --notation": "@input\n",
		"put k --value-file file": "0x00\n", "put k --value-file -": "@input\n", "put k --literal --value-file file": "0x00\n",
		"cas k --expect-absent --value-file -": "@input\n", "put k a@0x-": "a@0x-",
	} {
		a := newTestApp("@input\n")
		a.must(t, strings.Fields(line)...)
		if got := a.must(t, "get", "k", "--out", "-"); got != want {
			t.Errorf("%s stored %q, want %q", line, got, want)
		}
	}
	a := newTestApp("input")
	a.expect(t, "put k v --literal --notation", exitUsage, "mutually exclusive")
	a.expect(t, "put k v --value-file file", exitUsage, "expected KEY, got 2")
	a.expect(t, "put - --notation --value-file -", exitUsage, "standard input")
	for flag, want := range map[string]string{"--strict-args": "A\nB\n", "--literal": "0x41\nB\n"} {
		got, code := a.runScript("put k 0x41\nput l 0x42 --notation\nget k\nget l", flag, "-o", "raw")
		if code != exitOK || !strings.HasSuffix(got, want) {
			t.Errorf("a script with %s: exit code %d: %s", flag, code, got)
		}
	}
}
