package cli

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestAppendPrintsKeysThatCanBeTyped(t *testing.T) {
	a := servingApp(t)
	for _, prefix := range []string{"log/", `@("log")`} {
		key := strings.TrimSpace(a.must(t, "append", prefix, "alone", "--ttl", "1h", "--notation", "-o", "raw"))
		if got := a.must(t, "get", key, "--notation", "--out", "-"); got != "alone" {
			t.Errorf("%s holds %q", key, got)
		}
		if strings.TrimSpace(a.must(t, "ttl", key, "--notation", "-o", "raw")) == "" {
			t.Errorf("%s has no TTL", key)
		}
	}
	said, code := a.runScript("begin\nappend @(\"tx\") first\nappend @(\"tx\") second\nretry\ncommit", "-o", "table")
	rows := strings.Split(strings.TrimSpace(a.must(t, "scan", `@("tx")`, "--notation", "-o", "table")), "\n")[1:]
	if code != exitOK || len(rows) != 2 {
		t.Fatalf("exit code %d and the rows %q: %s", code, rows, said)
	}
	for i, value := range []string{"first", "second"} {
		if row := strings.Fields(rows[i]); !strings.Contains(said, row[0]) || row[1] != value {
			t.Errorf("row %d is %q, after %s", i, row, said)
		}
	}
	t.Log(said)
	a.must(t, "keyspace", "create", "hashed", "--scheme", "hash", "--partitions", "1")
	a.expect(t, "append log/ v --keyspace hashed", exitUsage, "need a range keyspace")
	a.expect(t, "append log/", exitUsage, "expected PREFIX VALUE")
}

func TestAppendWaitsForTheUpgrade(t *testing.T) {
	servingAppAt(t, kv.VersionSafeDefaults-1).expect(t, "append log/ v", exitUsage, "finish the upgrade")
}

// TestUndoOfAppends would count the key that stores an append's outcome, if undo saw it.
func TestUndoOfAppends(t *testing.T) {
	a := servingApp(t)
	version := func(args ...string) string { return strings.TrimSpace(a.must(t, append(args, "-o", "raw")...)) }
	undo := func(after, until, want, values string, flags ...string) {
		t.Helper()
		said := a.must(t, append([]string{"undo", "log/", "--after", after, "--until", until, "--yes"}, flags...)...)
		if !strings.Contains(said, want+`,"already_done":0,"skipped":0`) || version("count", "log/") != values {
			t.Errorf("want %s and %s keys: %s", want, values, said)
		}
	}
	a.must(t, "append", "log/", "kept")
	between := version("put", "mark", "")
	a.must(t, "append", "log/", "undone")
	undo(between, version("put", "mark", ""), `"restored":0,"removed":1`, "1", "--all-changes")
	between = version("put", "mark", "")
	a.must(t, "del", "--prefix", "log/")
	after := version("put", "mark", "")
	undo(between, after, `"restored":1,"removed":0`, "1")
}
