package usage

import (
	"cmp"
	"context"
	"net"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/audit"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// Caller meters the requests of one call or one stream. It is safe for concurrent use.
type Caller struct {
	meter         *Meter
	user, host    string // host is set only without a user
	from          net.Addr
	account, port subject // zero if the caller is not one of the cluster's users, or not at an etcd port
	admin         bool
	exempt        bool // no limit applies

	waited  sync.Once
	unpaced atomic.Bool              // Wait has been called, and delays nothing more
	refusal atomic.Pointer[kv.Error] // the result of the first Wait
}

// Caller returns the caller with the given rights at a remote address, which may be nil.
func (m *Meter) Caller(r *access.Rights, from net.Addr) *Caller {
	if m == nil {
		return nil
	}
	c := &Caller{meter: m, from: from}
	switch {
	case r.Anonymous():
		c.host = "local" // a socket pair has no address
		if host, _, err := net.SplitHostPort(c.address()); err == nil {
			c.host = host
		}
	case r.Etcd():
		c.user = etcdUser(r.User())
		c.admin = r.All()
	case r.Node():
		c.user = r.User()
	default:
		c.user = r.User()
		c.admin = r.All()
		c.account = subject{user: r.User()}
		c.exempt = c.user == kv.UserAdmin
	}
	return c
}

// CallerOf returns the caller of a gRPC or HTTP call.
func (m *Meter) CallerOf(ctx context.Context, r *access.Rights) *Caller {
	if p, ok := peer.FromContext(ctx); ok {
		return m.Caller(r, p.Addr)
	}
	return m.Caller(r, nil)
}

// EtcdCaller is like CallerOf, for the etcd port of a keyspace. While authentication is disabled, a
// verified certificate still names the caller.
func (m *Meter) EtcdCaller(ctx context.Context, r *access.Rights, keyspace kv.KeyspaceID) *Caller {
	c := m.CallerOf(ctx, r)
	if c == nil {
		return nil
	}
	c.port.keyspace = keyspace
	if r == access.EtcdOpen {
		if name := certs.PeerOfCall(ctx).Name; name != "" {
			c.user = etcdUser(name)
			c.host = ""
		}
	}
	return c
}

// Calling notes the gRPC method of a call, before its first request. It returns c.
func (c *Caller) Calling(method string) *Caller {
	if c != nil && exemptMethods[path.Base(method)] {
		c.exempt = true
	}
	return c
}

// etcdUser returns a name that suits metrics and protobuf messages, whatever a certificate contains.
func etcdUser(name string) string {
	return "etcd:" + strings.ToValidUTF8(name[:min(len(name), 2*kv.UserNameBytesMax)], "?")
}

// Context returns a context from which FromContext and the node's routers get the caller.
func (c *Caller) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, wire.OwnerKey{}, c)
}

// FromContext returns the caller of a context, or nil for the node's own work.
func FromContext(ctx context.Context) *Caller {
	c, _ := ctx.Value(wire.OwnerKey{}).(*Caller)
	return c
}

// String returns the user, or the address without a port if there is no user.
func (c *Caller) String() string {
	if c == nil {
		return ""
	}
	return cmp.Or(c.user, c.host)
}

func (c *Caller) address() string {
	if c.from == nil {
		return ""
	}
	return c.from.String()
}

// limiters returns the limiters of the caller's user and port, if they apply to q.
func (c *Caller) limiters(keyspace kv.KeyspaceID, q *kv.Request) (user, port *limiter) {
	p := c.meter.policy.Load()
	if len(p.limiters) == 0 || c.exempt || q != nil && exempt(p.keyspaces[keyspace].Name, q) {
		return nil, nil
	}
	return p.limiters[c.account], p.limiters[c.port]
}

// Limited reports whether a limit on rates applies to the caller.
func (c *Caller) Limited() bool {
	if c == nil {
		return false
	}
	user, port := c.limiters(0, nil)
	return user.delays() || port.delays()
}

// Reserve returns how long a request must wait before it is submitted. Done must follow, unless Reserve
// refuses the request.
func (c *Caller) Reserve(keyspace kv.KeyspaceID, q *kv.Request) (time.Duration, *kv.Error) {
	if c == nil {
		return 0, nil
	}
	user, port := c.limiters(keyspace, q)
	if !user.delays() && !port.delays() {
		return 0, nil
	}
	now := c.meter.now()
	wait, err := reserve(user, port, requestsOf(q), int64(q.WriteBytes()), now)
	if err != nil || wait > 0 {
		c.count(c.meter.home(keyspace, q), &kv.ClientUsage{Limited: 1}, now)
	}
	return wait, err
}

// Wait is like Reserve for a request of a call, but does the waiting. Only the first limited request
// waits, and the others share its result, so that a call is never refused halfway.
func (c *Caller) Wait(ctx context.Context, keyspace kv.KeyspaceID, q *kv.Request) *kv.Error {
	if c == nil || exempt(c.meter.Keyspace(keyspace).Name, q) {
		return nil
	}
	first := false
	c.waited.Do(func() {
		first = true
		c.unpaced.Store(true)
		wait, err := c.Reserve(keyspace, q)
		c.refusal.Store(err)
		if err == nil && wait > 0 {
			select {
			case <-time.After(wait):
			case <-ctx.Done(): // the router reports it
			}
		}
	})
	if !first && c.Refusal() == nil {
		c.charge(keyspace, q, requestsOf(q), int64(q.WriteBytes()), debtMax)
	}
	return c.Refusal()
}

// Refusal returns the error of Wait, or nil if it has refused nothing.
func (c *Caller) Refusal() *kv.Error {
	if c == nil {
		return nil
	}
	return c.refusal.Load()
}

// Done meters a request that was answered, denied or abandoned. It retains no argument, and does not
// block. a may be nil.
func (c *Caller) Done(keyspace kv.KeyspaceID, q *kv.Request, a *kv.Response, err *kv.Error) {
	if c == nil || releasesClaims(q) && err != nil && err.Kind == kv.Expectation {
		return
	}
	if err != nil && (err.Kind == kv.NotLeader || err.Kind == kv.WrongPartition || err.Kind == kv.StaleTerm) {
		return // a redirected request is metered when it is sent again
	}
	w, most := workOf(q, a), debtMax
	if q.IsWatch() && c.unpaced.Load() {
		most = eventsDebtMax
	}
	u := kv.ClientUsage{Requests: requestsOf(q), ReadBytes: w.bytes, WrittenBytes: int64(q.WriteBytes())}
	if err != nil {
		u.Errors = u.Requests
	}
	c.count(c.meter.home(keyspace, q), &u, c.meter.now())
	c.charge(keyspace, q, 0, w.bytes+w.visited*visitBytes, most)
	if c.meter.Audit != nil && c.meter.audits(q, a, err) {
		c.record(audit.OfRequest(keyspace, q, a, err))
	}
}

// audits reports whether a request belongs in the audit log.
func (m *Meter) audits(q *kv.Request, a *kv.Response, err *kv.Error) bool {
	switch r := q.Revisioned; {
	case q.Writes() && !q.IsReadOnlyTransaction(), q.Outcome != nil, err != nil && err.Kind == kv.Denied:
		return true
	case !m.AuditReads, q.IsTimestampRequest():
		return false
	case q.IsWatch():
		return err == nil && (a == nil || workOf(q, a).bytes > 0)
	default:
		return q.Read != nil || q.Scan != nil || r != nil && (r.Range != nil || r.Transaction != nil)
	}
}

// Sent meters the bytes of rows that Done has not seen.
func (c *Caller) Sent(keyspace kv.KeyspaceID, bytes int) { c.sent(keyspace, bytes, debtMax) }

// SentEvents is like Sent, for the events of a watch.
func (c *Caller) SentEvents(keyspace kv.KeyspaceID, bytes int) {
	c.sent(keyspace, bytes, eventsDebtMax)
}

func (c *Caller) sent(keyspace kv.KeyspaceID, bytes int, most time.Duration) {
	if c != nil {
		c.count(keyspace, &kv.ClientUsage{ReadBytes: int64(bytes)}, c.meter.now())
		c.charge(keyspace, nil, 0, int64(bytes), most)
	}
}

// Record writes an operation other than a request to the audit log. detail must contain no secret.
func (c *Caller) Record(op, detail string, err *kv.Error) {
	if c != nil && c.meter.Audit != nil {
		c.record(&audit.Record{Op: op, Detail: detail, Result: audit.Result(err)})
	}
}

// Denied meters the denial of a connection or a whole call. It ignores other errors and nil, and returns
// err.
func (c *Caller) Denied(err *kv.Error) *kv.Error {
	if c != nil && err != nil && err.Kind == kv.Denied {
		c.count(c.port.keyspace, &kv.ClientUsage{Requests: 1, Errors: 1}, c.meter.now())
		c.Record("access", err.What, err)
	}
	return err
}

func (c *Caller) record(r *audit.Record) {
	r.User = c.user
	r.From = c.address()
	c.meter.Audit.Add(r)
}

func (c *Caller) count(keyspace kv.KeyspaceID, u *kv.ClientUsage, now time.Duration) rowKey {
	return c.meter.table.add(rowKey{c.user, c.host, c.meter.Keyspace(keyspace).Name}, u, now)
}

// charge adds to the caller's debts, but not beyond most. q may be nil.
func (c *Caller) charge(keyspace kv.KeyspaceID, q *kv.Request, requests, bytes int64, most time.Duration) {
	if user, port := c.limiters(keyspace, q); user.delays() || port.delays() {
		now := c.meter.now()
		user.charge(requests, bytes, now, most)
		port.charge(requests, bytes, now, most)
	}
}
