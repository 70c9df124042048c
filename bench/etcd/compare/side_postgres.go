package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/load"
)

// postgresConnections is the size of the connection pool, which serves the workers, the auditor and
// the writes of settleRound.
const postgresConnections = 80

// postgresSide is a PostgreSQL server, its standbys if any, and a pool of connections to it.
type postgresSide struct {
	cluster cluster
	address string
	pool    *pgxpool.Pool
}

// startPostgres creates a database under dir and starts its server.
func startPostgres(ctx context.Context, g *network, binary, dir string) (*postgresSide, error) {
	return startPostgresAs(ctx, g, binary, dir, "postgres", nil)
}

// startPostgresAs is like startPostgres for a server with its own name and settings.
func startPostgresAs(ctx context.Context, g *network, binary, dir, name string, settings []string) (*postgresSide, error) {
	as, err := postgresUser(dir)
	if err != nil {
		return nil, err
	}
	data := filepath.Join(dir, name)
	if err := initPostgres(ctx, binary, data, as, "initdb", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=kvd"); err != nil {
		return nil, err
	}
	if err := trustHosts(g, data); err != nil {
		return nil, err
	}
	ports, err := g.addresses(1)
	if err != nil {
		return nil, err
	}
	p := postgresProcess(binary, data, ports[0], settings)
	p.as, p.host = as, g.host(0)
	s := &postgresSide{address: ports[0], cluster: cluster{side: "postgres", processes: []*process{p}}}
	if err := s.connect(ctx); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

// postgresProcess returns a server that is named after its data directory.
func postgresProcess(binary, data, address string, settings []string) *process {
	host, port, _ := net.SplitHostPort(address) // network.addresses has joined them
	args := []string{"-D", data}
	for _, setting := range append([]string{
		"listen_addresses=" + host, "port=" + port, "unix_socket_directories=", "fsync=on", "synchronous_commit=on",
		// Otherwise PostgreSQL scans a whole table of a hundred rows to read one row, and that
		// transaction conflicts with all others.
		"enable_seqscan=off",
	}, settings...) {
		args = append(args, "-c", setting)
	}
	return &process{
		name: filepath.Base(data), path: binary, args: args, logPath: data + ".log", family: true,
		serves: func(line string) bool { return strings.Contains(line, "database system is ready to accept") },
	}
}

// trustHosts admits the simulated hosts, because initdb admits only the loopback interface.
func trustHosts(g *network, data string) error {
	if !g.delayed() {
		return nil
	}
	var rules []byte
	for _, h := range g.lab.Hosts() {
		rules = fmt.Appendf(rules, "host all,replication kvd %s/32 trust\n", h.Address())
	}
	return os.WriteFile(filepath.Join(data, "pg_hba.conf"), rules, 0o600)
}

// postgresUser returns an unprivileged user for the server if this program runs as root, because
// PostgreSQL refuses to run as root. Otherwise it returns nil, which means the current user.
func postgresUser(dir string) (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		if u, err = user.Lookup("nobody"); err != nil {
			return nil, fmt.Errorf("PostgreSQL does not run as root, and there is neither a user postgres nor nobody: %w", err)
		}
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return nil, err
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return nil, err
	}
	// The user must be able to traverse dir to reach the data directory.
	if err := os.Chmod(dir, 0o711); err != nil {
		return nil, err
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

// initPostgres creates a data directory with initdb or pg_basebackup, preferring the tool next to
// the server binary.
func initPostgres(ctx context.Context, binary, data string, as *syscall.Credential, tool string, args ...string) error {
	if err := os.Mkdir(data, 0o700); err != nil {
		return err
	}
	if as != nil {
		if err := os.Chown(data, int(as.Uid), int(as.Gid)); err != nil {
			return err
		}
	}
	if real, err := filepath.EvalSymlinks(binary); err == nil {
		if beside := filepath.Join(filepath.Dir(real), tool); isFile(beside) {
			tool = beside
		}
	}
	c := exec.CommandContext(ctx, tool, append(args, "-D", data, "--no-sync")...)
	c.SysProcAttr, c.Dir = attributes(as), data
	child.EndWithParent(c, syscall.SIGKILL)
	if output, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", tool, err, strings.TrimSpace(string(output)))
	}
	return nil
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func (s *postgresSide) url() string {
	return "postgres://kvd@" + s.address + "/postgres?sslmode=disable"
}

func (s *postgresSide) connect(ctx context.Context) error {
	if _, err := s.cluster.start(ctx); err != nil {
		return err
	}
	c, err := pgxpool.ParseConfig(s.url())
	if err != nil {
		return err
	}
	c.MaxConns = postgresConnections
	c.ConnConfig.RuntimeParams["default_transaction_isolation"] = "serializable"
	if s.pool, err = pgxpool.NewWithConfig(ctx, c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, openMax)
	defer cancel()
	return s.pool.Ping(ctx)
}

func (s *postgresSide) processes() *cluster { return &s.cluster }

func (s *postgresSide) target(string) load.Target { return &postgresTarget{pool: s.pool} }

// pinned returns the ordinary target, because there is only one server.
func (s *postgresSide) pinned(_ context.Context, space string) (load.Target, error) {
	return s.target(space), nil
}

func (s *postgresSide) makeSpace(ctx context.Context, _ string, _ int) error {
	_, err := s.pool.Exec(ctx, postgresTable)
	return err
}

func (s *postgresSide) leaders(context.Context, string) string { return "1" }

func (s *postgresSide) stop() {
	s.cluster.resume() // closing a connection needs a running server
	if s.pool != nil {
		s.pool.Close()
	}
	s.cluster.stop()
}
