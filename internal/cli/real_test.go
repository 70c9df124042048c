package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// newRealApp is an app that connects to its target as kvcli does.
func newRealApp(t *testing.T, address string) *testApp {
	a := newTestApp("")
	a.defaults.target = address
	a.connect = connect
	t.Cleanup(a.close)
	return a
}

// TestRealCluster is a walk through the commands with nothing made up.
func TestRealCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	address := startNode(t).Address()
	waitUntilServing(t, newRealApp(t, address))
	a := newRealApp(t, address)
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"put k v", `{"key":"k","version":"V",`, 0},
		{"get k -o raw", "v\n", 0},
		{"get none", "", exitNotFound},
		{"cas k --expect-value other w", "", exitConflict},
		{"cas k --expect-value v w", `{"key":"k",`, 0},
		{"cas k --expect-absent w", "", exitConflict},
		{"add n 5 -o raw", "5\n", 0},
		{"add n -6 -o raw", "-1\n", 0},
		{"add k 1", "", exitUsage},
		{"put --notation 0x00ff b64:/wA=", "", 0},
		{"scan -o raw", "\x00\xff\t\xff\x00\nk\tw\nn\t-1\n", 0},
		{"scan --reverse --keys-only --limit 1 -o raw", "n\n", 0},
		{"count -o raw", "3\n", 0},
		{"keyspace create users --scheme hash --partitions 4", `{"name":"users","scheme":"hash","partitions":4,"retention":"default"}`, 0},
		{"keyspace create users", "", exitConflict},
		{"--keyspace users put ada 1", "", 0},
		{"--keyspace users locate ada", `{"key":"ada","keyspace":"users",`, 0},
		{"keyspace create r --split-at g,p", "", 0},
		{"partitions --keyspace r -o csv", "id,keyspace,start,end,", 0},
		{"check", `"equal":true`, 0},
		{"keyspace set users --retention 20m", `{"name":"users","retention":"20m"}`, 0},
		{"keyspace create logs --retention 48h", "", 0},
		{"keyspace list -o raw", "logs\t4\trange\t1\t48h\n", 0},
		{"keyspace list -o raw", "users\t2\thash\t4\t20m\n", 0},
		{"keyspace drop logs --yes", "", 0},
		{"keyspace drop users --yes", "", 0},
		{"--keyspace users get ada", "", exitNotFound},
		{"del k", "", 0},
		{"get k", "", exitNotFound},
		{"--timeout 30s keyspace create control --scheme revisioned", `{"name":"control","scheme":"revisioned","partitions":1,"retention":"compaction"}`, 0},
		{"--keyspace control get k", "", exitUsage},
		{"--keyspace control export", "", exitUsage},
		{"lock n -- false", "", 1},
		{"lease grant 60s", `"ttl_ms":60000`, 0},
		{"lease list", `"ttl_ms":60000`, 0},
		{"members g", "", 0},
		{"lock n --try -- true", "", 0},
		{"lock n --try --wait 1s", "", exitUsage},
		{"put d/a/1 x --ttl 1d", "", 0},
		{"put d/a/1 y --keep-ttl", "", 0},
		{"ttl d/a/1", `"left_ms":8`, 0},
		{"renew d/a/1 200d", `{"key":"d/a/1",`, 0},
		{"ttl d/a/1", `"left_ms":172`, 0},
		{"ttl n", `{"key":"n","expires":null,"left_ms":null}`, 0},
		{"ttl none", "", exitNotFound},
		{"renew none 1h", "", exitNotFound},
		{"renew n 0s", "", exitUsage},
		{"add d/b 2 --keep-ttl --ttl 1h -o raw", "2\n", 0},
		{"add d/b 2 --keep-ttl --ttl 1s -o raw", "4\n", 0},
		{"put d/c x --lease 1", "", exitNotFound},
		{"list d/ -o raw", "d/a/\nd/b\t4\n", 0},
		{"list d/ --after d/a/ --keys-only", `{"key":"d/b","version":"V","prefix":false}`, 0},
		{"list --limit 1 --after 0x01 --notation", `{"key":"d/","value":null,"version":null,"prefix":true}`, 0},
		{"history k", `{"version":"V","deleted":true,"value":null}` + "\n" + `{"version":"V","deleted":false,"value":"w"}`, 0},
		{"del d/a/1 d/b", "", 0},
		{"user add app", `{"name":"app","grants":[],"tokens":[]}`, 0},
		{"user add app", "", exitConflict},
		{"user grant app read", "", exitUsage},
		{"user grant app read nowhere", "", exitNotFound},
		{"user grant app write r orders/", `"grants":["write r orders/"]`, 0},
		{"user grant app admin", `"grants":["write r orders/","admin"]`, 0},
		{"user revoke app write r", "", exitNotFound},
		{"user revoke app write r orders/", `"grants":["admin"]`, 0},
		{"user token app", "kvd_", 0},
		{"user revoke app all-tokens", `"tokens":[]`, 0},
		{"user drop app", `"dropped":true`, 0},
		{"user drop admin", "", exitUsage},
		{"user list", `{"name":"admin","grants":["admin"],"tokens":[]}`, 0},
		{"keyspace set r --quota 0", "", exitUsage},
		{"keyspace set r --quota 1MiB", `{"name":"r","quota":1048576}`, 0},
		{"keyspace list", `"quota":1048576,"used":`, 0},
		{"keyspace set r --quota none", `{"name":"r","quota":null}`, 0},
		{"keyspace list -o csv", "control,", 0},
		{"check", `"equal":true`, 0},
		{"txs", "", 0},
		{"bench run --workload ycsb-a --workers 4 --keys 100 --duration 300ms", "verdict: OK", 0},
		{"keyspace create parted --scheme hash --partitions 4", "", 0},
		{"--keyspace parted bench run --workload ycsb-f --workers 4 --keys 100 --duration 300ms", "verdict: OK", 0},
		{"--keyspace parted bench run --workload bank --accounts 10 --workers 4 --duration 300ms --audit-stale 50ms", "verdict: OK", 0},
		{"--keyspace parted bench run --workload tx --keys 100 --tx-cross 0.5 --workers 4 --duration 300ms", "verdict: OK", 0},
		{"--keyspace parted bench run --workload tx --keys 100 --tx-keys 10 --tx-reads 1 --tx-cross 1 --workers 4 --duration 300ms", "verdict: OK", 0},
		{"--keyspace parted bench run --workload list-append --keys 4 --workers 4 --duration 300ms", "verdict: OK", 0},
	} {
		out, talk, code := a.run(strings.Fields(c.args)...)
		if code != c.code || !strings.Contains(withoutVersions(out), c.want) {
			t.Errorf("%s: exit code %d, want %d; printed %q, want %q: %s", c.args, code, c.code, out, c.want, talk)
		}
	}
	var status struct{ Nodes struct{ Live int } }
	if err := json.Unmarshal([]byte(a.must(t, "status", "-o", "json")), &status); err != nil || status.Nodes.Live != 1 {
		t.Errorf("status: %+v, %v", status, err)
	}
	importReal(t, a)
	exportReal(t, a)
}

// waitUntilServing waits until a new cluster takes its first write.
func waitUntilServing(t *testing.T, a *testApp) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		_, talk, code := a.run("put", "first", "v")
		if code == 0 {
			a.must(t, "del", "first")
			return
		}
		if time.Now().After(end) {
			t.Fatalf("no write was taken for half a minute: %s", talk)
		}
	}
}

// importReal takes a tree in and out again.
func importReal(t *testing.T, a *testApp) {
	dir := t.TempDir()
	for name, text := range map[string]string{"a": "one", "b/c": strings.Repeat("x", 1<<20), "b/empty": ""} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	a.must(t, "keyspace", "create", "files")
	if got := a.must(t, "--keyspace", "files", "import", "--from-dir", dir); !strings.Contains(got, `{"imported":3,"bytes":1048579,`) {
		t.Errorf("import: %s", got)
	}
	a.must(t, "--keyspace", "files", "verify", "--from-dir", dir)
	a.must(t, "--keyspace", "files", "put", "b/c", "other")
	if _, talk, code := a.run("--keyspace", "files", "verify", "--from-dir", dir); code != exitError || !strings.Contains(talk, "b/c differs") {
		t.Errorf("verify of a changed key: %d, %s", code, talk)
	}
}

// exportReal takes keys that expire to another keyspace.
func exportReal(t *testing.T, a *testApp) {
	a.must(t, "keyspace", "create", "from")
	a.must(t, "keyspace", "create", "to")
	a.must(t, "--keyspace", "from", "put", "again", "1", "--ttl", "1h")
	a.must(t, "--keyspace", "from", "put", "again", "2")
	a.must(t, "--keyspace", "from", "put", "session", "1", "--ttl", "1h")
	a.must(t, "--keyspace", "from", "put", "session", "2", "--ttl", "2h")
	file := filepath.Join(t.TempDir(), "from.jsonl")
	exported := a.must(t, "--keyspace", "from", "export")
	if strings.Count(exported, "kvd_expires") != 1 || !strings.Contains(exported, `{"key":"again","value":"2"}`) {
		t.Errorf("exported %s", exported)
	}
	if err := os.WriteFile(file, []byte(exported), 0o666); err != nil {
		t.Fatal(err)
	}
	a.must(t, "--keyspace", "to", "import", "--jsonl", file)
	times := regexp.MustCompile(`"kvd_expires":"([^"]+)"`)
	first, again := times.FindStringSubmatch(exported), times.FindStringSubmatch(a.must(t, "--keyspace", "to", "export"))
	if first == nil || again == nil {
		t.Fatalf("it expires %v, and after the import %v", first, again)
	}
	before, errBefore := time.Parse(time.RFC3339, first[1])
	after, errAfter := time.Parse(time.RFC3339, again[1])
	if errBefore != nil || errAfter != nil || after.Sub(before).Abs() > time.Minute || time.Until(before) < time.Hour {
		t.Errorf("it expires at %v, and after the import at %v", before, after)
	}
	if got := a.must(t, "--keyspace", "to", "export", "--without-expiry"); strings.Contains(got, "kvd_expires") {
		t.Errorf("exported without expiry: %s", got)
	}
}

// lines runs commands one by one in a script that stays open.
func (ta *testApp) lines(t *testing.T, commands ...string) (out string, err error) {
	t.Helper()
	ta.out.Reset()
	ta.mode = modeScript
	for _, line := range commands {
		if _, err := ta.execute(t.Context(), strings.Fields(line)); err != nil {
			return ta.out.String(), err
		}
	}
	return ta.out.String(), nil
}

// TestRealTransactions is two people at one cluster, over three partitions.
func TestRealTransactions(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	address := startNode(t).Address()
	waitUntilServing(t, newRealApp(t, address))
	ada, bob := newRealApp(t, address), newRealApp(t, address)
	bob.must(t, "keyspace", "create", "r", "--split-at", "g,p")
	for _, a := range []*testApp{ada, bob} {
		a.defaults.keyspace, a.defaults.format = "r", "raw"
	}
	step := func(a *testApp, want string, commands ...string) {
		t.Helper()
		if out, err := a.lines(t, commands...); err != nil || versionLine.ReplaceAllString(out, "V") != want {
			t.Fatalf("%q: printed %q, want %q: %v", commands, out, want, err)
		}
	}
	step(ada, "V\na\t1\nh\t2\nz\t3\n", "begin", "put a 1", "add h 2", "put z 3", "commit", "scan")
	step(ada, "1\n3\n", "begin", "get a", "count", "put h 7")
	step(bob, "V\n2\n", "put a 1", "get h")
	if _, err := ada.lines(t, "commit"); exitCode(err) != exitConflict {
		t.Fatalf("a was written after it was read: %v", err)
	}
	step(ada, "V\n", "retry", "commit") // the same value: the same to a person
	step(ada, "7\n", "begin", "get h", "put z 9")
	step(bob, "V\n", "put h 8")
	if _, err := ada.lines(t, "commit"); exitCode(err) != exitConflict {
		t.Fatalf("h was written after it was read: %v", err)
	}
	if _, err := ada.lines(t, "retry"); exitCode(err) != exitConflict || !strings.Contains(explain(err), "get h returned 7 before but returns 8 now") {
		t.Fatalf("it is not the same: %v", err)
	}
	step(ada, "3\n", "rollback", "get z")
	step(ada, "1\n", "begin ro", "get a")
	step(bob, "V\n", "del a")
	step(ada, "1\na\t1\nh\t8\nz\t3\n", "get a", "scan", "rollback")
	step(ada, "", "begin", "cas a --expect-absent 5", "put z 6")
	out, err := ada.lines(t, "explain commit -o csv", "get a", "txs -o csv", "locks -o csv")
	if err != nil || !strings.Contains(out, ",anchor,1,"+address+",") || strings.Count(out, ",prepare,") != 1 || strings.Count(out, ",participant,1,"+address) < 1 || !strings.Contains(out, "\n5\n") {
		t.Errorf("explain commit: %v\n%s", err, out)
	}
	told(t, out)
}

// told insists that anchor and participant say that a consensus took a time, and reached one at all.
func told(t *testing.T, table string) {
	t.Helper()
	roles := map[string]string{}
	columns := map[string]int{}
	for line := range strings.Lines(table) {
		cells := strings.Split(strings.TrimSpace(line), ",")
		if cells[0] == "attempt" {
			for i, name := range cells {
				columns[name] = i
			}
		}
		if role, consensus := columns["role"], columns["consensus_ms"]; cells[0] == "1" && consensus > 0 && len(cells) > consensus {
			roles[cells[role]] = cells[consensus]
		}
	}
	for _, role := range []string{"anchor", "participant"} {
		if ms := roles[role]; ms == "" || ms == "0" {
			t.Errorf("the consensus of the %s took %q ms:\n%s", role, ms, table)
		}
	}
}

// The confirmation overrides the default protection of an internal keyspace, but not a chosen one.
func TestDropOfInternalKeyspace(t *testing.T) {
	a := servingApp(t)
	for range 2 {
		a.must(t, "lease", "grant", "1h")
		a.must(t, "keyspace", "drop", kv.KeyspaceLeases, "--yes")
	}
	a.must(t, "lease", "grant", "1h")
	a.must(t, "keyspace", "set", kv.KeyspaceLeases, "--protect")
	if _, talk, code := a.run("keyspace", "drop", kv.KeyspaceLeases, "--yes"); code == exitOK || !strings.Contains(talk, "--protect=false") {
		t.Errorf("exit code %d: %s", code, talk)
	}
}
