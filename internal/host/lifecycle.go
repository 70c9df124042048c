package host

import (
	"context"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

// life runs the tasks of a lifecycle.Process on goroutines, one at a time.
type life struct {
	// mu is held by the running task, and never while it waits or does I/O. Links lock it while they hold
	// locks of their own, so the running task must not take those.
	mu      sync.Mutex
	process *lifecycle.Process
	woken   chan struct{} // closed and replaced by machine.Wake
	output  []func()      // log and Fail calls of the running task, made once mu is released
}

// unlock releases mu, and then writes the task's output. A log whose reader has stalled thus blocks only
// the tasks that log, and not the delivery of messages.
func (l *life) unlock() {
	output := l.output
	l.output = nil
	l.mu.Unlock()
	for _, write := range output {
		write()
	}
}

// checkHeld asserts that some goroutine holds mu, which catches most calls of the process without it.
func (l *life) checkHeld() {
	if invariant.Expensive && l.mu.TryLock() {
		l.mu.Unlock()
		invariant.Violated("the lifecycle process runs without its mutex")
	}
}

// taskLog implements lifecycle.Logger. Its messages are written when the task releases life.mu.
type taskLog struct {
	life *life
	to   hclog.Logger
}

func (l taskLog) Info(message string, fields ...any)  { l.add(l.to.Info, message, fields) }
func (l taskLog) Warn(message string, fields ...any)  { l.add(l.to.Warn, message, fields) }
func (l taskLog) Error(message string, fields ...any) { l.add(l.to.Error, message, fields) }

func (l taskLog) add(write func(string, ...any), message string, fields []any) {
	l.life.checkHeld()
	l.life.output = append(l.life.output, func() { write(message, fields...) })
}

// lifecycleConfig describes this process, which advertises the given address.
func (h *Host) lifecycleConfig(address string) lifecycle.Config {
	o := &h.options
	c := lifecycle.Config{
		Machine: machine{h}, Node: &nodeParts{host: h}, Addresses: h.addresses.book,
		Log: taskLog{&h.life, o.Log}, RareLog: taskLog{&h.life, h.retryLog},
		Data: h.dir.Path(), Address: address, Join: o.joinList(), Locality: o.Locality,
		ClusterID: o.ClusterID, RecoveredFrom: formerCluster(h.dir), VersionMax: o.ClusterVersionMax,
		Fresh: h.dir.Fresh(), AssumeSelf: o.Network.AssumeSelf, EtcdMember: o.EtcdMember,
		Embedded: o.Embedded, Portless: o.portless(), NoAdmin: o.Admin == nil,
	}
	if o.Founding != nil {
		c.Founding = founding{o.Founding}
	}
	return c
}

// decide calls methods of the process that do not wait.
func (h *Host) decide(f func(*lifecycle.Process)) {
	h.life.mu.Lock()
	defer h.life.unlock()
	f(h.life.process)
}

// runTask runs f as a task of the process, which is stopped when ctx is done.
func (h *Host) runTask(ctx context.Context, f func(*lifecycle.Process, task) error) (err error) {
	h.decide(func(p *lifecycle.Process) { err = f(p, task{host: h, ctx: ctx}) })
	return err
}

// AwaitRemoval blocks until the cluster has removed or replaced this node, and then returns a
// kv.Denied error. If ctx is done first, it returns the context's error. The cluster sends nothing
// to a removed node, so AwaitRemoval polls. Call it after Start.
func (h *Host) AwaitRemoval(ctx context.Context) error {
	if err := h.runTask(ctx, func(p *lifecycle.Process, t task) error { return p.AwaitRemoval(t) }); err != nil {
		return err
	}
	return ctx.Err()
}

// Awaited returns the addresses in Options.Join that did not respond to the latest query. It
// returns nil once this node belongs to a cluster.
func (h *Host) Awaited() (addresses []string) {
	h.decide(func(p *lifecycle.Process) { addresses = p.Awaited() })
	return addresses
}

// errNotStarted says what a node that is not running yet is waiting for.
func (h *Host) errNotStarted() error {
	text := "the node is starting or waiting for the rest of its cluster"
	h.decide(func(p *lifecycle.Process) {
		if waits := p.Waits(); waits != "" {
			text += ": " + waits
		}
	})
	return kv.Errorf(kv.Unavailable, "%s", text)
}

// checkForeigners is a health check that reports nodes of other clusters.
func (h *Host) checkForeigners() (problems []kv.Problem) {
	h.decide(func(p *lifecycle.Process) { problems = p.Problems() })
	return problems
}

// machine implements lifecycle.Machine.
type machine struct{ host *Host }

func (machine) Now() time.Duration                 { return cadence.Elapsed() }
func (machine) RandomID() uint64                   { return datadir.RandomID() }
func (machine) Confirmed(address string) bool      { return dial.Current(address) }
func (m machine) Store() *lifecycle.Store          { return m.host.dir.Current() }
func (m machine) Witness(use func(*witness.State)) { m.host.dir.Witness.Use(use) }

// Fail follows the task's earlier messages, because the process exits at once.
func (m machine) Fail(err error) {
	m.host.life.checkHeld()
	m.host.life.output = append(m.host.life.output, func() { m.host.fail(err) })
}

func (m machine) Wake() {
	m.host.life.checkHeld()
	close(m.host.life.woken)
	m.host.life.woken = make(chan struct{})
}

// IsLocal accepts a form of the advertised name. With the port on which the node listens, it also accepts
// the host that it was told to listen on, a name of this machine, and its IP addresses.
func (m machine) IsLocal(address string) bool {
	host, port, _ := net.SplitHostPort(address)
	advertised, advertisedPort, _ := net.SplitHostPort(m.host.address)
	if port == advertisedPort && sameName(host, advertised) {
		return true
	}
	if _, listens, _ := net.SplitHostPort(m.host.ListenAddress()); port != listens {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return isOwnIP(ip)
	}
	given, _, _ := net.SplitHostPort(m.host.options.Listen)
	machine, _ := os.Hostname() // on error, this name is empty
	return host == "" || sameName(host, given) || sameName(host, "localhost") || sameName(host, machine)
}

// sameName reports whether two host names differ at most in case and in a domain that one of them omits.
func sameName(a, b string) bool {
	a, b = strings.ToLower(a)+".", strings.ToLower(b)+"."
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

func isOwnIP(ip netip.Addr) bool {
	own, _ := net.InterfaceAddrs() // on error, only the addresses below are known
	for _, a := range own {
		if n, ok := a.(*net.IPNet); ok && n.IP.Equal(ip.AsSlice()) {
			return true
		}
	}
	return ip.IsLoopback() || ip.IsUnspecified()
}
