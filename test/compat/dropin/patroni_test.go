package dropin

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// patroniTTL is how long the leader key outlives its holder.
const patroniTTL = 20 * time.Second

// patroniConfig takes a name, two addresses, the store's addresses, a directory, the directory of
// PostgreSQL's programs, the TTL in seconds, and whether to skip the discovery of members.
const patroniConfig = `
scope: demo
name: %[1]s
restapi: {listen: "%[2]s", connect_address: "%[2]s"}
etcd3: {hosts: "%[4]s", protocol: https, cacert: %[5]s/ca.crt, username: app, password: secret, use_proxies: %[8]t}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: %[7]d, loop_wait: 2, retry_timeout: 9}
  initdb: [no-sync, {auth: trust}]
postgresql:
  listen: "%[3]s"
  connect_address: "%[3]s"
  data_dir: %[5]s/data
  bin_dir: %[6]s
  pgpass: %[5]s/pgpass
  parameters: {unix_socket_directories: %[5]s, shared_buffers: 16MB}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
`

// patroniIsOld reports whether Patroni lists the members before it authenticates. etcd 3.7 refuses
// that.
func patroniIsOld(t *testing.T) bool {
	out, err := command("patroni", "--version").Output()
	noError(t, err)
	version := make([]int, 3)
	_, err = fmt.Sscanf(string(out), "%s %d.%d.%d", new(string), &version[0], &version[1], &version[2])
	noError(t, err)
	return slices.Compare(version, []int{4, 1, 1}) < 0
}

// database is a PostgreSQL server under Patroni.
type database struct {
	bin, address string
	kill         func()
}

// databaseDir returns a directory for PostgreSQL, and the attributes of a process that may use it.
// PostgreSQL refuses to run as root.
func databaseDir(t *testing.T) (string, *syscall.SysProcAttr) {
	dir, err := os.MkdirTemp("", "patroni") // the parent of t.TempDir is private
	noError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if os.Getuid() != 0 {
		return dir, nil
	}
	u, err := user.Lookup("postgres")
	noError(t, err)
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	noError(t, os.Chown(dir, uid, gid))
	return dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
}

func startDatabase(t *testing.T, name, bin, ca string, c *store) *database {
	dir, owner := databaseDir(t)
	free := cluster.FreeAddresses(t, 2)
	roots, err := os.ReadFile(ca)
	noError(t, err)
	noError(t, os.WriteFile(filepath.Join(dir, "ca.crt"), roots, 0o644))
	config := fmt.Sprintf(patroniConfig, name, free[0], free[1], strings.Join(c.addresses(), ","), dir, bin, patroniTTL/time.Second, patroniIsOld(t))
	noError(t, os.WriteFile(filepath.Join(dir, "patroni.yml"), []byte(config), 0o644))
	inDir := func(c *exec.Cmd) *exec.Cmd {
		c.Dir, c.SysProcAttr = dir, owner
		return c
	}
	patroni := cluster.StartDaemon(t, inDir(command("patroni", "patroni.yml")))
	d := &database{bin: bin, address: free[1], kill: func() {
		patroni.Kill()
		_ = inDir(command(filepath.Join(bin, "pg_ctl"), "stop", "-D", "data", "-m", "immediate")).Run() // fails if it is not running
	}}
	t.Cleanup(d.kill)
	return d
}

// query returns the result of a statement, or the text of its error.
func (d *database) query(sql string) string {
	host, port, _ := net.SplitHostPort(d.address)
	out, _ := command(filepath.Join(d.bin, "psql"), "-XAtw", "-h", host, "-p", port, "-U", "postgres", "-c", sql).CombinedOutput()
	return strings.TrimSpace(string(out))
}

func (d *database) await(t *testing.T, sql, want string) {
	t.Helper()
	var got string
	defer func() { t.Logf("%s: %s", sql, got) }()
	await(t, fmt.Sprintf("%q returns %q", sql, want), func() bool {
		got = d.query(sql)
		return got == want
	})
}

// TestPatroni uses TLS and a password. The store's leader is killed twice: first alone, which must
// not disturb PostgreSQL, and then together with PostgreSQL's primary.
func TestPatroni(t *testing.T) {
	servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	onBoth(t, func(t *testing.T, program string) {
		if _, err := exec.LookPath("patroni"); err != nil || len(servers) == 0 {
			t.Fatal("install patroni, python3-etcd and postgresql")
		}
		node, bin := certstest.New(t).Node(), filepath.Dir(servers[0])
		files := serverCerts{filepath.Join(node, certs.CAFile), filepath.Join(node, certs.CertFile), filepath.Join(node, certs.KeyFile)}
		c := startCluster(t, program, files)
		c.enableAuth()
		primary := startDatabase(t, "first", bin, files.ca, c)
		primary.await(t, "create table t (n int)", "CREATE TABLE")
		standby := startDatabase(t, "second", bin, files.ca, c)
		standby.await(t, "select count(*) from t", "0")

		started := primary.query("select pg_postmaster_start_time()")
		leader := c.leader()
		c.members[leader].Kill()
		time.Sleep(patroniTTL + 5*time.Second)
		if got := primary.query("insert into t values (1) returning pg_postmaster_start_time()"); got != started+"\nINSERT 0 1" {
			t.Fatalf("the primary that started at %s was demoted or restarted: %s", started, got)
		}
		standby.await(t, "select count(*) from t", "1")

		c.restart(leader)
		c.logIn("root")
		c.members[c.leader()].Kill()
		primary.kill()
		standby.await(t, "insert into t values (2)", "INSERT 0 1")
		standby.await(t, "select sum(n) from t", "3")
	})
}
