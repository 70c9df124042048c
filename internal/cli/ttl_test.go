package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client/kvtest"
	heldtest "github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

func TestAdditionKeepsTheTTL(t *testing.T) {
	a := servingApp(t)
	for script, keeps := range map[string]bool{
		"add k 1":                 true,
		"add k 1 --if-at-least 0": true,
		"begin\nadd k 1\ncommit":  true,
		"del k\nbegin\nput k 0 --ttl 1h\nadd k 1\ncommit": true,
		"add k 1 --no-ttl":                false,
		"begin\nadd k 1 --no-ttl\ncommit": false,
	} {
		got, code := a.runScript("put k 0 --ttl 1h\n" + script + "\nttl k")
		if code != exitOK || strings.Contains(got, "warning") || strings.Contains(got, `"expires":null`) == keeps {
			t.Errorf("%q: exit code %d: %s", script, code, got)
		}
	}
}

func TestReadsWithExpiry(t *testing.T) {
	a := servingApp(t)
	a.must(t, "put", "a", "1", "--ttl", "1h")
	a.must(t, "put", "b", "2")
	for _, line := range []string{"get a b --with-expiry", "scan --with-expiry"} {
		a.expect(t, line, exitOK, `"key":"a".*"expires":"2.*\n.*"key":"b".*"expires":null`)
		if got, code := a.runScript("begin\n" + line); code != exitUsage || !strings.Contains(got, "in a transaction") {
			t.Errorf("%q in a transaction: exit code %d: %s", line, code, got)
		}
	}
	a.expect(t, "get none --with-expiry", exitNotFound, "not found")
}

func TestUndoReportsKeysOfRevokedLease(t *testing.T) {
	eachVersion(t, func(t *testing.T, a *testApp) {
		raw := func(args ...string) string { return strings.TrimSpace(a.must(t, append(args, "-o", "raw")...)) }
		lease := raw("lease", "grant", "24h")
		after := raw("put", "service/api", "host", "--lease", lease)
		a.must(t, "lease", "revoke", lease)
		a.must(t, "watch", "service/", "--from", after, "--limit", "1")
		a.expect(t, "undo service/ --yes --after "+after+" --until "+raw("put", "mark", "x"), exitConflict, `"lease_ended":1`)
	})
}

// TestExportAcrossTheUpgrade checks that no export succeeds without the TTLs that were in the expiry index.
func TestExportAcrossTheUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	tb := &heldtest.TB{TB: t, Version: kv.VersionSafeDefaults - 1}
	c := kvtest.NewServer(tb)
	a := newRealApp(t, c.Target())
	a.defaults.timeout = time.Minute
	a.must(t, "put", "n", "1", "--ttl", "1h")
	a.expect(t, "add n 1", exitOK, "removes the TTL")
	before := strings.TrimSpace(a.must(t, "put", "k", "v", "--ttl", "1h", "-o", "raw"))
	a.expect(t, "export k", exitOK, "kvd_expires")

	tb.Version = 0
	c.Kill(0)
	c.Restart(0)
	r := c.Client().Admin().Router()
	poll.Within(2*time.Minute).Until(t, "the index is converted", func() bool {
		if out, _, code := a.run("export", "k"); code == exitOK && !strings.Contains(out, "kvd_expires") {
			t.Fatalf("the export has no TTL: %s", out)
		}
		return r.LifetimesFrom("default") != 0
	})
	a.expect(t, "export k", exitOK, "kvd_expires")
	a.expect(t, "export k --at "+before, exitError, "an upgrade converted them")
	a.expect(t, "export k --without-expiry --at "+before, exitOK, `"value":"v"`)
}

// TestExportBesideManyTTLs checks that a small export stays the same when it stops reading the whole index.
func TestExportBesideManyTTLs(t *testing.T) {
	a := servingAppAt(t, kv.VersionSafeDefaults-1)
	a.must(t, "keyspace", "create", "sessions")
	a.must(t, "put", "lasting", "1")
	a.must(t, "put", "expiring", "2", "--ttl", "1h")
	want := a.must(t, "export")
	if got, code := a.runScript("use sessions\nbegin\n" + numberedPuts(2000) + "commit"); code != exitOK {
		t.Fatal(got)
	}
	if got := a.must(t, "export", "--keyspace", "default"); got != want || strings.Count(got, "expires") != 1 {
		t.Errorf("the export is %q, and was %q", got, want)
	}
}

func numberedPuts(n int) string {
	var script strings.Builder
	for i := range n {
		fmt.Fprintf(&script, "put %d v --ttl 1h\n", i)
	}
	return script.String()
}
