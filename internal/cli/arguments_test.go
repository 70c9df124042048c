package cli

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client/kvtest"
)

func TestDoubtfulCommands(t *testing.T) {
	a := servingApp(t)
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("v1", 0o700), os.Mkdir("empty", 0o700), os.WriteFile("v1/f", []byte("x"), 0o600), os.Symlink("v1", "current"),
		os.WriteFile("rows", []byte(`{"key":"r","value":"1","kvd_expires":"2100-01-01T00:00:00Z"}`), 0o600),
		os.WriteFile("table", []byte("key,value,ttl\nt,1,60\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	lease := strings.TrimSpace(a.must(t, "lease", "grant", "1h", "-o", "raw"))
	for _, c := range []struct {
		line string
		code int
		talk string // "" demands silence
	}{
		{"put k 1 --ttl 1h", 0, ""},
		{"del --prefix= --to z", 2, "--prefix is empty"},
		{"del --all --keyspace=", 2, "--keyspace is empty"},
		{"del --to z --from --dry-run", 2, "takes the flag --dry-run"},
		{"del --to z --from=", 2, "--from is empty"},
		{"scan --from= --to= --strict-args", 0, ""},
		{"scan --from -o raw", 2, "takes the flag -o"},
		{"del --prefix=--dry-run", 0, ""},
		{"del --prefix k --prefix x", 2, "more than once"},
		{"scan --from z --to a --reverse", 2, "starts after its end"},
		{"get k --keyspace=", 2, "--keyspace is empty"},
		{"cas new 1 --expect-absent=false", 2, "no expectation"},
		{"cas k 1 --expect-version 1800000000", 2, "Unix time"},
		{"get k --at 1800000000", 2, "Unix time"},
		{"count --at 1800000000000000", 2, "Unix time"},
		{"list --at 1800000000000000000", 1, "Unix time"},
		{"history k --before 20300131", 2, "Unix time"},
		{"watch --from 20300131120000", 2, "Unix time"},
		{"restore x --at 1800000000000", 2, "Unix time"},
		{"get k --at 4200-01-01T00:00:00Z", 1, "future"},
		{"backup list", 2, "./list"},
		{"backup keygen", 2, "./keygen"},
		{"backup forget", 2, "./forget"},
		{"backup status", 2, "./status"},
		{"backup s3:/b/p", 2, "looks like a URL"},
		{"backup --follow s3:b", 2, "looks like a URL"},
		{"backup list s3//b", 2, "looks like a URL"},
		{"backup keygen s3://b/key", 2, "looks like a URL"},
		{"backup x --since s3:/b", 2, "looks like a URL"},
		{"restore S3:/b", 2, "looks like a URL"},
		{"restore x --base s3:/b", 2, "looks like a URL"},
		{"export --to-dir s3://b", 2, "looks like a URL"},
		{"get k --out s3:b", 2, "looks like a URL"},
		{"get k --out ./s3:b", 0, ""},
		{"get k --out s3:b", 2, "looks like a URL"},
		{"backup x --encrypt-to=", 2, "--encrypt-to is empty"},
		{"restore x --target kvd://127.0.0.1:0/shop", 2, "covers all keyspaces"},
		{"lock l --", 2, "program to run"},
		{"lock -- true", 2, "no NAME"},
		{"user revoke u token", 2, "all-tokens"},
		{"user revoke u all-tokens", 3, `"u"`},
		{"export -o csv", 2, "--output has no effect"},
		{"export --to-dir out", 1, "no TTLs"},
		{"cas k 2 --expect-value 1 --keep-ttl", 0, ""},
		{"cas k 3 --expect-value 1 --keep-ttl", 4, "not as expected"},
		{"add k 1", 0, ""},
		{"add k 1 --no-ttl", 0, ""},
		{"cas k 5 --expect-value 4 --lease " + lease, 0, ""},
		{"export", 1, "would outlive the lease"},
		{"put k 1", 0, "removes the TTL or lease"},
		{"verify --from-dir current", 1, "f is missing"},
		{"import --from-dir current", 0, ""},
		{"put f 1 --ttl 1h", 0, ""},
		{"import --from-dir current", 0, "removed the TTL or lease of 1 key"},
		{"history f --before 1", 2, "the year 1970"},
		{"export --at 4711", 2, "write 4711@"},
		{"verify --from-dir v1", 0, ""},
		{"verify --from-dir empty", 0, "nothing was verified"},
		{"import --jsonl rows --key-field key --value-field value", 0, ""},
		{"import --csv table", 2, "would never expire"},
		{"verify --jsonl rows", 0, ""},
		{"check", 0, "nothing to compare"},
	} {
		if _, talk, code := a.run(strings.Fields(c.line)...); code != c.code || !strings.Contains(talk, c.talk) || c.talk == "" && talk != "" {
			t.Errorf("%s: exit code %d, %q; want %d, %q", c.line, code, talk, c.code, c.talk)
		}
	}
	a.in = strings.NewReader("put x 1 --ttl 1h\nput y 1 --ttl 1h\nbegin\nput x 2\nput y 2\nput y 3 --ttl 1h\ncommit\n")
	if _, talk, _ := a.run("--keep-going"); !strings.Contains(talk, "lease of x,") || strings.Contains(talk, "lease of y,") {
		t.Errorf("a transaction that removes the TTL of x says %q", talk)
	}
	for _, line := range []string{"get k", "get k f", "scan", "count", "list", "history k", "export", "backup now"} {
		a.must(t, append(strings.Fields(line), "--at", time.Now().Add(100*time.Millisecond).Format(time.RFC3339Nano))...)
	}
}

// onRead is an empty reader that calls a function.
type onRead func()

func (f onRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestCommandsStayWithTheirKeyspace(t *testing.T) {
	admin := servingApp(t)
	admin.must(t, "keyspace", "create", "k")
	recreate := onRead(func() {
		admin.must(t, "keyspace", "drop", "k", "--yes")
		admin.must(t, "keyspace", "create", "k")
		admin.close() // forget the old keyspace
	})
	const row = `{"key":"a","value":"1"}` + "\n"
	for _, c := range [][3]string{
		{"import --jsonl -", row, row},
		{"--keep-going", "begin\nput a 1\n", "commit\nretry\ncommit\n"},
		{"--keep-going", "begin\ncount\n", "cas a 1 --expect-absent\nput b 1\ncommit\nretry\ncommit\n"},
		{"", "begin ro\ncount\n", "count\n"},
	} {
		a := newRealApp(t, admin.defaults.target)
		a.in = io.MultiReader(strings.NewReader(c[1]), recreate, strings.NewReader(c[2]))
		_, talk, code := a.run(strings.Fields(c[0] + " --keyspace k --timeout 1m")...)
		if left := admin.must(t, "scan", "--keyspace", "k"); code != exitNotFound || left != "" {
			t.Errorf("%q: exit code %d, %s; the new keyspace has %q", c, code, talk, left)
		}
	}
}

func TestLockThatWasLostDuringItsJob(t *testing.T) {
	admin := servingApp(t)
	a := newRealApp(t, admin.defaults.target)
	a.in = onRead(func() { // the job reads this while it holds the lock
		out, _, _ := admin.run("lease", "list", "-o", "raw")
		admin.run("lease", "revoke", strings.Fields(out)[0])
	})
	if _, talk, code := a.run("lock", "l", "--ttl", "1h", "--timeout", "1m", "--", "cat"); code != exitNotFound || !strings.Contains(talk, "was lost") {
		t.Errorf("exit code %d, %q", code, talk)
	}
}

func TestLockWhoseTokenWasRevoked(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	cluster := kvtest.NewSecureCluster(t, 1)
	admin, a := newRealApp(t, cluster.Target()), newRealApp(t, cluster.Target())
	admin.defaults.certs, admin.defaults.timeout = cluster.Certs("admin"), time.Minute
	admin.must(t, "user", "add", "app")
	admin.must(t, "user", "grant", "app", "admin")
	a.defaults = admin.defaults
	a.defaults.login.token = strings.TrimSpace(admin.must(t, "user", "token", "app"))
	a.in = onRead(func() { admin.run("user", "revoke", "app", "all-tokens") })
	if _, talk, code := a.run("lock", "l", "--ttl", "8s", "--", "sleep", "60"); code != exitNotFound || !strings.Contains(talk, "token") {
		t.Errorf("exit code %d, %q", code, talk)
	}
}
