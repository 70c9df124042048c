package cli

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestDaysAndRelativeTimes(t *testing.T) {
	a := newTestApp("")
	a.must(t, "put", "k", "old", "--ttl", "1d", "--timeout", "0.5d")
	a.expect(t, "put k v --ttl 1day", exitUsage, `"1day" is not a duration such as`)
	a.expect(t, "get k --at 10s", exitUsage, "or -10s")
	if b, err := (&boundFlags{at: "-1d1h"}).bound(); err != nil || b.StaleBy != 25*time.Hour || b.At != 0 {
		t.Errorf("--at -1d1h is %+v, %v", b, err)
	}
	synctest.Test(t, func(t *testing.T) {
		if at, err := parseTimestamp("-10s"); err != nil || at.UnixMillis() != time.Now().UnixMilli()-10_000 {
			t.Errorf("-10s is %v, %v", at, err)
		}
	})
}

func TestSuggestions(t *testing.T) {
	a := newTestApp("")
	for line, want := range map[string]string{
		"set a b": "put", "delete a": "del", "ls": "scan", "SET a b --keyspace x": "put", "stauts": "status", "keyspace ls": "list", "user delete x": "drop",
	} {
		a.expect(t, line, exitUsage, `unknown command "\w+"; did you mean `+want+`\?`)
	}
}

func TestSizesHaveUnitsOnlyOnATerminal(t *testing.T) {
	a := newTestApp("")
	a.must(t, "put", "k", string(make([]byte, 1536)))
	for _, c := range []struct {
		terminal     bool
		format, want string
	}{{true, "table", `bytes +1.5KiB\n`}, {false, "table", `bytes +1536\n`}, {true, "jsonl", `"bytes":1536,`}, {true, "csv", ",1536,"}} {
		a.outTTY = c.terminal
		a.expect(t, "export --to-dir "+t.TempDir()+" -o "+c.format, 0, c.want)
	}
}
