package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testdns"
)

const (
	host     = "node.test"
	generous = 30 * time.Second
	slow     = 3 * lookupTimeout
)

// world is a name server, and a port that is open at 127.0.0.1.
type world struct {
	*names
	*testing.T
	dns  *testdns.Server
	port string
}

func newWorld(t *testing.T, ips ...string) *world {
	w := &world{T: t, dns: testdns.Start(t, "127.0.0.1:0"), port: "0"}
	w.restart(nil)
	w.dns.Set(host, ips...)
	_, w.port, _ = net.SplitHostPort(w.open("127.0.0.1").Addr().String())
	return w
}

// restart replaces the results of lookups with those in a file.
func (w *world) restart(file []byte) {
	resolver := w.dns.Resolver()
	w.names = newNames(func() *net.Resolver { return resolver })
	w.recall(file)
}

func (w *world) at(ip string) string { return net.JoinHostPort(ip, w.port) }

func (w *world) open(ip string) net.Listener {
	l, err := net.Listen("tcp", w.at(ip))
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = l.Close() })
	return l
}

// reach returns the IP address that one attempt connects to.
func (w *world) reach(within, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(w.Context(), within)
	defer cancel()
	c, err := w.dial(ctx, w.at(host), timeout)
	if err != nil {
		return "", err
	}
	defer c.Close()
	return c.(*net.TCPConn).RemoteAddr().(*net.TCPAddr).IP.String(), nil
}

func (w *world) mustReach(want string) {
	w.Helper()
	if got, err := w.reach(generous, 0); got != want {
		w.Fatalf("reached %q, want %s: %v", got, want, err)
	}
}

var eventually = poll.Within(generous).Until

func TestTimeoutExcludesTheLookup(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "127.0.0.1")
	w.dns.SetFault(testdns.Fault{Delay: 1500 * time.Millisecond})
	var callers sync.WaitGroup
	for range 20 {
		callers.Go(func() {
			if _, err := w.reach(generous, time.Second); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	if n := w.dns.Queries(); n >= 20 {
		t.Errorf("20 concurrent attempts sent %d queries", n)
	}
}

func TestShortAttemptsProfitFromASlowLookup(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "127.0.0.1")
	w.dns.SetFault(testdns.Fault{Delay: 2 * time.Second})
	if _, err := w.reach(time.Millisecond, 0); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "name server") {
		t.Fatalf("the first attempt returned %v", err)
	}
	eventually(w, "an attempt succeeds", func() bool {
		_, err := w.reach(100*time.Millisecond, 0)
		return err == nil
	})
}

func TestLastAddressesBridgeAnOutage(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testdns.Server){
		"mute":    func(s *testdns.Server) { s.SetFault(testdns.Fault{Mute: true}) },
		"failing": func(s *testdns.Server) { s.SetFault(testdns.Fault{Failing: true}) },
		"empty":   func(s *testdns.Server) { s.Set(host) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "127.0.0.1")
			w.mustReach("127.0.0.1")
			fail(w.dns)
			w.mustReach("127.0.0.1")
			w.restart(w.export())
			w.mustReach("127.0.0.1")
			if w.current(w.at(host)) {
				t.Error("an address from the file counts as current")
			}
		})
	}
}

func TestChangedAddressReplacesOneThatStillAccepts(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, slow} {
		w := newWorld(t, "127.0.0.1")
		w.open("127.0.0.2")
		w.mustReach("127.0.0.1")
		w.dns.SetFault(testdns.Fault{Delay: delay})
		w.dns.Set(host, "127.0.0.2")
		eventually(w, "the new address is used", func() bool {
			ip, _ := w.reach(generous, 0)
			return ip == "127.0.0.2"
		})
	}
}

func TestChangedAddressJoinsARace(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "127.0.0.2")
	testdns.Silence(t, w.at("127.0.0.2"))
	w.await(t.Context(), w.at(host))
	w.dns.SetFault(testdns.Fault{Delay: slow})
	w.dns.Set(host, "127.0.0.1")
	w.mustReach("127.0.0.1")
}

func TestDeadAddresses(t *testing.T) {
	w := newWorld(t)
	var dead []string
	for i := range 20 {
		dead = append(dead, fmt.Sprint("127.0.0.", 2+i))
		if i%4 != 3 { // the others refuse
			testdns.Silence(t, w.at(dead[i]))
		}
	}
	w.dns.Set(host, append(dead, "127.0.0.1")...)
	before := runtime.NumGoroutine()
	w.mustReach("127.0.0.1")
	eventually(w, "the other connects have ended", func() bool { return runtime.NumGoroutine() <= before })

	w.dns.Set(host, dead[:3]...)
	w.restart(nil)
	_, err := w.reach(generous, 50*time.Millisecond)
	if e, ok := errors.AsType[net.Error](err); !ok || !e.Timeout() || !strings.Contains(err.Error(), dead[0]) {
		t.Errorf("silent addresses returned %v", err)
	}
}

func TestErrors(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, err := w.reach(generous, 0)
	if e, ok := errors.AsType[*net.DNSError](err); !ok || !e.IsNotFound {
		t.Errorf("an unknown name returned %v", err)
	}
	w.dns.Set(host, "127.0.0.2")
	if _, err := w.reach(generous, 0); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a closed port returned %v", err)
	}
	if _, err := w.dial(t.Context(), host, 0); err == nil || !strings.Contains(err.Error(), "missing port") {
		t.Errorf("an address without a port returned %v", err)
	}
}

func TestAwaitPrefersALookupToTheFile(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "127.0.0.1")
	w.open("127.0.0.2")
	w.mustReach("127.0.0.1")
	w.dns.Set(host, "127.0.0.2")
	w.dns.SetFault(testdns.Fault{Delay: slow})
	w.restart(w.export())
	w.await(t.Context(), w.at("unknown.test"), w.at(host))
	w.mustReach("127.0.0.2")
	if !w.current(w.at(host)) {
		t.Error("the new address is not current")
	}
}

func TestListenSkipsForeignAddresses(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "::1", "192.0.2.1", "127.0.0.2")
	for range 2 {
		l, err := w.listen(w.at(host))
		if err != nil {
			t.Fatal(err)
		}
		if got := l.Addr().String(); got != w.at("127.0.0.2") {
			t.Errorf("listening at %s", got)
		}
		_ = l.Close()
		w.dns.SetFault(testdns.Fault{Failing: true})
		w.restart(w.export())
	}
}

func TestHasName(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{host, "*.test"} {
		w := newWorld(t, "127.0.0.2")
		has := func(ip string) bool {
			return w.hasName(t.Context(), netip.MustParseAddr(ip), []string{"other.example", pattern})
		}
		if !has("127.0.0.2") || has("127.0.0.3") {
			t.Fatalf("%s: a working name server is misread", pattern)
		}
		w.dns.SetFault(testdns.Fault{Failing: true})
		w.restart(w.export())
		if !has("127.0.0.2") || has("127.0.0.3") {
			t.Fatalf("%s: the last result does not count during an outage", pattern)
		}
		w.dns.SetFault(testdns.Fault{Delay: slow})
		w.dns.Set(host, "127.0.0.3")
		eventually(w, "only the new address matches", func() bool { return has("127.0.0.3") && !has("127.0.0.2") })
		w.dns.SetFault(testdns.Fault{})
		w.dns.Set(host)
		eventually(w, "a deleted name no longer matches", func() bool { return !has("127.0.0.3") })
		w.dns.SetFault(testdns.Fault{Failing: true})
		w.restart(w.export())
		if has("127.0.0.3") {
			t.Errorf("%s: an outage has revived a deleted name", pattern)
		}
	}
}

func TestTableIsBounded(t *testing.T) {
	t.Parallel()
	table := newTable(func(_ context.Context, key string) ([]string, error) { return []string{key}, nil })
	for i := range entriesMax + 10 {
		if _, _, err := table.resolve(t.Context(), fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	if all := table.records(); len(all) != entriesMax || all["0"].Values != nil {
		t.Errorf("the table has %d entries, and the oldest is %v", len(all), all["0"])
	}
}

func TestDamagedFileIsIgnored(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "127.0.0.1")
	for _, file := range []string{"", "null", "[1]", `{"forward":{"node.test":{"values":["127.`, `{"forward":{"node.test":{"values":["x"]}}}`, `{"forward":{"node.test":{"values":[""]}}}`} {
		w.restart([]byte(file))
		w.await(t.Context(), w.at(host))
		w.mustReach("127.0.0.1")
	}
}
