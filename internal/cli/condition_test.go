package cli

import (
	"strings"
	"testing"
)

func TestConditions(t *testing.T) {
	a := servingApp(t)
	for _, c := range []struct {
		script string
		code   int
		keys   string // afterwards; only a, which holds 5, exists before
	}{
		{"begin; require a --expect-exists; require a --if-at-least 5; put b 1; commit", exitOK, "a b"},
		{"begin; require a --if-at-most 4; put b 1; commit", exitConflict, "a"},
		{"begin; require b --expect-exists; put c 1; commit", exitConflict, "a"},
		{"begin; require a --expect-absent; commit", exitConflict, "a"},
		{"begin; require b --expect-exists; put c 1; retry; commit", exitConflict, "a"},
		{"begin; put b 1; require b --expect-exists; commit", exitUsage, "a"},
		{"begin; del a --expect-value 4; put b 1; commit", exitConflict, "a"},
		{"begin; del a --expect-value 5; put b 1; commit", exitOK, "b"},
		{"begin; add b 1 --expect-exists; commit", exitConflict, "a"},
		{"begin; put b 1; cas b --expect-exists 2; commit", exitOK, "a b"},
		{"del a --expect-value 4", exitConflict, "a"},
		{"del a --expect-exists", exitOK, ""},
		{"cas b --expect-exists 1", exitConflict, "a"},
		{"del a b --expect-exists", exitUsage, "a"},
		{"del --all --expect-exists", exitUsage, "a"},
		{"del a --expect-exists=false", exitUsage, "a"},
		{"add b 1 --expect-absent --if-at-most 1", exitUsage, "a"},
		{"require a --expect-exists; put b 1", exitUsage, "a"},
		{"begin; require a; put b 1; commit", exitUsage, "a"},
	} {
		a.must(t, "del", "--all")
		a.must(t, "put", "a", "5")
		said, code := a.runScript(strings.ReplaceAll(c.script, "; ", "\n"))
		keys := strings.Join(strings.Fields(a.must(t, "scan", "--keys-only", "-o", "raw")), " ")
		if code != c.code || keys != c.keys {
			t.Errorf("%s: exit code %d and the keys %q, want %d and %q: %s", c.script, code, keys, c.code, c.keys, said)
		}
	}
}
