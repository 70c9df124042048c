package health

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// member is a node of kvd etcd, with a connection to its client port.
type member struct {
	*cluster.Node
	url  string
	conn *grpc.ClientConn
}

// startMembers starts three members, and returns them with the keyspace's leader first.
func startMembers(t *testing.T, flags ...string) (*cluster.Cluster, []member) {
	c := cluster.New(t, 3, flags...)
	reconnect := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: 50 * time.Millisecond},
		MinConnectTimeout: cluster.Patience,
	}
	var all []member
	for i, address := range cluster.FreeAddresses(t, len(c.Nodes)) {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
			grpc.WithConnectParams(reconnect))
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		m := member{c.Nodes[i], "http://" + address, conn}
		m.AsEtcd, m.Flags = true, []string{"--listen-client-urls", m.url, "--advertise-client-urls", m.url}
		all = append(all, m)
	}
	c.Restart(t)
	for _, m := range all {
		m.awaitHealth(t, c)
	}
	leader := all[0].status(t, c).Leader
	if i := slices.IndexFunc(all, func(m member) bool { return uint64(m.ID) == leader }); i > 0 {
		all[0], all[i] = all[i], all[0]
	}
	return c, all
}

// page returns the body of an HTTP response, and an error with that body unless the status is 200.
func (m member) page(path string) (string, error) {
	r, err := http.Get(m.url + path)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: status %d: %s", path, r.StatusCode, body)
	}
	return string(body), err
}

// probe runs the checks on which a rolling restart relies, and returns the result of each.
func (m member) probe(ctx context.Context) []error {
	paths := []string{"/health", "/readyz", "/readyz/linearizable_read"}
	results := make([]error, len(paths)+1)
	var group sync.WaitGroup
	for i, path := range paths {
		group.Go(func() { _, results[i] = m.page(path) })
	}
	_, results[len(paths)] = pb.NewKVClient(m.conn).Range(ctx, &pb.RangeRequest{Key: []byte("health")}) // etcdctl endpoint health
	group.Wait()
	return results
}

func (m member) awaitHealth(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	c.Eventually(t, "a healthy member", func() error { return errors.Join(m.probe(t.Context())...) })
}

func (m member) awaitService(t *testing.T, c *cluster.Cluster, want healthpb.HealthCheckResponse_ServingStatus) {
	t.Helper()
	c.Eventually(t, "gRPC's health service", func() error {
		r, err := healthpb.NewHealthClient(m.conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
		if err == nil && r.Status != want {
			err = fmt.Errorf("it reports %v, not %v", r.Status, want)
		}
		return err
	})
}

func (m member) status(t *testing.T, c *cluster.Cluster) (s *pb.StatusResponse) {
	t.Helper()
	c.Eventually(t, "Status", func() (err error) {
		s, err = pb.NewMaintenanceClient(m.conn).Status(t.Context(), &pb.StatusRequest{})
		return err
	})
	return s
}

func (m member) put(t *testing.T, c *cluster.Cluster, key string, value []byte) {
	t.Helper()
	c.Eventually(t, "a put", func() error {
		_, err := pb.NewKVClient(m.conn).Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: value})
		return err
	})
}

// TestMemberIsUnhealthyWhileBehind lets a member miss more than the log keeps, and limits its
// snapshot to a rate at which it cannot finish.
func TestMemberIsUnhealthyWhileBehind(t *testing.T) {
	t.Parallel()
	for _, absence := range []string{"killed", "frozen"} {
		t.Run(absence, func(t *testing.T) {
			t.Parallel()
			c, all := startMembers(t, "--snapshot-bytes-per-second", "16KiB")
			leader, other, behind := all[0], all[1], all[2]
			if absence == "killed" {
				behind.Kill(t)
			} else {
				behind.Pause(t)
			}
			outrunLogs(t, c, leader, other)
			leader.put(t, c, "last", []byte("written"))
			want := leader.status(t, c)
			if absence == "killed" {
				behind.Launch(t)
			} else {
				behind.Continue(t)
			}
			checkBehind(t, c, behind, want)
			if absence == "killed" {
				behind.awaitService(t, c, healthpb.HealthCheckResponse_NOT_SERVING)
			}

			leader.Kill(t)
			other.Kill(t)
			behind.awaitService(t, c, healthpb.HealthCheckResponse_SERVING) // for serializable reads
			c.SetFlags("--snapshot-bytes-per-second", "1GiB")
			c.Restart(t)
			behind.awaitHealth(t, c)
			if got := behind.status(t, c); got.RaftAppliedIndex < want.RaftAppliedIndex || got.Header.Revision < want.Header.Revision {
				t.Errorf("a healthy member has the status %v, but the leader had %v", got, want)
			}
			behind.awaitService(t, c, healthpb.HealthCheckResponse_SERVING)
			other.Stop(t)
			leader.put(t, c, "after", nil)
		})
	}
}

// outrunLogs writes until an absent member can catch up from the log of neither of the other two.
// Writing enough does not suffice, because a node truncates its log only some time later.
func outrunLogs(t *testing.T, c *cluster.Cluster, leader, other member) {
	t.Helper()
	value, written := make([]byte, 1<<20), 0
	write := func() {
		rand.Read(value)
		leader.put(t, c, fmt.Sprint("data/", written), value)
		written += len(value)
	}
	for range 32 {
		write()
	}
	// A frozen member still receives the appends in flight, so the gap must be well above those.
	gap := 2 * int(replication.DefaultFlow().InflightBytesMax)
	c.Eventually(t, "truncated logs", func() error {
		if kept := max(leader.logBytes(t), other.logBytes(t)); kept > written-gap {
			write()
			return fmt.Errorf("a log has %d bytes, and %d were written", kept, written)
		}
		return nil
	})
}

var logBytesSeries = regexp.MustCompile(`\nkvd_log_bytes (\S+)`)

// logBytes returns the size of the log segments that a member has in use.
func (m member) logBytes(t *testing.T) int {
	t.Helper()
	var size float64
	m.Eventually(t, "the size of the log", func() (err error) {
		found := logBytesSeries.FindStringSubmatch(metricsOf(t, m.Node))
		if found == nil {
			return errors.New("the metrics lack it")
		}
		size, err = strconv.ParseFloat(found[1], 64)
		return err
	})
	return int(size)
}

// checkBehind checks that a member serves clients, but does not hide that it lacks the leader's data.
func checkBehind(t *testing.T, c *cluster.Cluster, m member, leader *pb.StatusResponse) {
	c.Eventually(t, "a forwarded read", func() error {
		r, err := pb.NewKVClient(m.conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("last")})
		if err == nil && len(r.Kvs) != 1 {
			t.Fatalf("a linearizable read returns %v", r)
		}
		return err
	})
	c.Eventually(t, "checks that name the lag", func() (unexplained error) {
		for i, err := range m.probe(t.Context()) {
			if err == nil {
				t.Fatalf("check %d passes with the status %v, but the leader has %v", i, m.status(t, c), leader)
			}
			if !strings.Contains(err.Error(), "is catching up") {
				unexplained = err
			}
		}
		return unexplained
	})
	for _, path := range []string{"/livez", "/health?serializable=true", "/readyz?exclude=linearizable_read"} {
		_, err := m.page(path)
		check(t, err)
	}
	own := m.status(t, c)
	if own.RaftAppliedIndex >= leader.RaftAppliedIndex || own.RaftIndex >= leader.RaftIndex || own.Header.Revision >= leader.Header.Revision {
		t.Errorf("a member that is behind has the status %v, and the leader %v", own, leader)
	}
	metrics, err := m.page("/metrics")
	check(t, err)
	check(t, matches(metrics, fmt.Sprintf("\netcd_server_proposals_applied_total %d\n", own.RaftAppliedIndex)))
}

// TestMembersStayHealthyUnderLoad probes followers that are always slightly behind their leader.
func TestMembersStayHealthyUnderLoad(t *testing.T) {
	t.Parallel()
	c, all := startMembers(t)
	before := all[0].status(t, c)
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for i := range 16 {
		writers.Go(func() {
			for ctx.Err() == nil { // the revision below shows that puts succeed
				_, _ = pb.NewKVClient(all[0].conn).Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, 1000)})
			}
		})
	}
	c.Eventually(t, "5,000 puts", func() error {
		for _, m := range all {
			check(t, errors.Join(m.probe(t.Context())...))
		}
		if n := all[0].status(t, c).Header.Revision - before.Header.Revision; n < 5000 {
			return fmt.Errorf("there were %d", n)
		}
		return nil
	})
}
