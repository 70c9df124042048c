package client

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"reflect"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Option is an option for Open.
type Option func(*settings)

type settings struct {
	tls      *tls.Config
	certs    *string    // certificate directory; replaces tls
	token    *userToken // optional
	cluster  *uint64    // the expected cluster ID; optional
	log      *slog.Logger
	locality string
	hooks    Hooks
	lazy     bool // views choose their timestamps late (WithLazySnapshots)
	node     *router.Embedded
	bad      *kv.Error // set by an invalid option

	etcdPasswords etcdPasswords
}

// WithCerts encrypts all connections using a certificate directory created by `kvd cert client`.
// The client trusts every node whose certificate is signed by the directory's ca.crt, regardless of
// its address, and authenticates as the user named in tls.crt. A client that uses a token needs
// only ca.crt. The files are reloaded for each new connection, so they can be renewed while the
// program runs.
func WithCerts(dir string) Option {
	return func(s *settings) {
		s.tls = nil
		s.certs = &dir
	}
}

// WithTLS encrypts all connections with the given configuration. Use it where WithCerts does not
// fit, such as for keys that are not in files or for a proxy that terminates TLS. If both options
// are given, the last one wins.
func WithTLS(c *tls.Config) Option {
	return func(s *settings) {
		s.tls = c
		s.certs = nil
		if c == nil {
			s.bad = kv.Errorf(kv.Invalid, "WithTLS was given no configuration: leave it out for a plain connection")
		}
	}
}

// dialer returns the TLS dialer that the options specify, or nil for plaintext connections.
func (s *settings) dialer() (*certs.Dialer, *kv.Error) {
	if s.certs == nil {
		return certs.DialerOf(s.tls), s.bad
	}
	folder, err := certs.OpenClient(*s.certs)
	if err != nil {
		return nil, kv.AsError(err)
	}
	log := cmp.Or(s.log, slog.Default())
	return folder.ClientDialer(func(err error) {
		log.Warn("cannot reload certificates; keeping the old ones", "error", err)
	}), nil
}

// WithClusterID makes the client use only the cluster with this ID, which `kvcli status` prints. Open
// fails with ErrInvalid if all addresses belong to other clusters. Later, the nodes of other clusters
// count as unavailable.
func WithClusterID(id uint64) Option { return func(s *settings) { s.cluster = &id } }

// WithLogger sets the client's logger. The default is slog.Default().
func WithLogger(l *slog.Logger) Option { return func(s *settings) { s.log = l } }

// WithLocality sets the client's location, in the format of the nodes' --locality flag:
// "region=x,zone=y". Reads that any replica may serve go to the available replica with the most
// tiers in common. The locality is also sent to the nodes, which place each partition's leader in
// the region that most of its writes come from.
func WithLocality(l string) Option { return func(s *settings) { s.locality = l } }

// WithHooks installs callbacks that observe the client's operations.
func WithHooks(h Hooks) Option { return func(s *settings) { s.hooks = h } }

// WithLazySnapshots lets a View or a transaction choose its state as late as possible, so that its
// first read does not involve the timestamp oracle. This saves a request, and a long round trip if
// the oracle is far away.
//
// All reads still see one consistent state, which includes every commit that finished before the
// first read began. However, that state may also include commits that other clients make after the
// first read has returned. It never includes this client's own later commits.
func WithLazySnapshots() Option { return func(s *settings) { s.lazy = true } }

// ScanOption is an option for Scan, Count, List and History.
type ScanOption interface{ scan(*scanSettings) }

// ReadOption is an option for Get and GetMany. Every ReadOption is also a ScanOption.
type ReadOption interface {
	ScanOption
	isReadOption()
}

type scanSettings struct {
	bound    anyBound
	limit    int
	reverse  bool
	keysOnly bool
	expiry   bool
	after    []byte // for List only
	borrow   bool   // each row is copied before the scan advances (router.ScanQuery.Borrow)
}

// check rejects settings that no scan accepts.
func (s *scanSettings) check() *kv.Error {
	switch {
	case s.limit < 0:
		return kv.Errorf(kv.Invalid, "scan limit must not be negative, got %d", s.limit)
	case len(s.after) > 0:
		return kv.Errorf(kv.Invalid, "StartAfter applies only to List: set the bounds of the range instead")
	}
	return nil
}

type scanOption func(*scanSettings)

func (o scanOption) scan(s *scanSettings) { o(s) }

// Limit ends a scan after n pairs. 0 means no limit.
func Limit(n int) ScanOption { return scanOption(func(s *scanSettings) { s.limit = n }) }

// Reverse scans from the end of the range to its start.
func Reverse() ScanOption { return scanOption(func(s *scanSettings) { s.reverse = true }) }

// KeysOnly omits the values from a scan.
func KeysOnly() ScanOption { return scanOption(func(s *scanSettings) { s.keysOnly = true }) }

// WriteOption is an option for a write, alone or in a transaction.
type WriteOption func(*writeSettings)

type writeSettings struct {
	expect                 Expect
	ttl                    time.Duration
	lease                  *Lease
	keep, permanent, renew bool
	bad                    *kv.Error // set by an invalid option
}

func writeSettingsOf(opts []WriteOption) (s writeSettings) {
	for _, o := range opts {
		o(&s)
	}
	return s
}

// If makes a Put, Delete or Add conditional. If the key does not meet the condition, the write or its
// transaction has no effect and fails with an *ExpectationError. In a transaction, the condition refers
// to the key before it, so only the key's first write may have one. A write can have only one condition.
func If(e Expect) WriteOption {
	return func(s *writeSettings) {
		switch err := e.check(); {
		case err != nil:
			s.bad = err
		case s.expect.expect.Kind == kv.ExpectNothing:
			s.expect = e
		case !reflect.DeepEqual(s.expect, e):
			s.bad = kv.Errorf(kv.Invalid,
				"a write can have only one condition: use Tx.Check for the others")
		}
	}
}

// WithTTL makes the key of a Put or an Add expire d after the commit, measured in cluster time. Within a
// second after that, reads and writes of the key find it missing. A later write with WithTTL starts a new
// TTL. Otherwise an Add keeps the TTL, and a Put makes the key permanent unless it has KeepTTL. Keys
// expire individually, even if they were written together.
func WithTTL(d time.Duration) WriteOption {
	return func(s *writeSettings) {
		var err *kv.Error
		if s.ttl, err = checkTTL(d); err != nil {
			s.bad = err
		}
	}
}

// WithLease binds the key of a Put or an Add to a lease, so that the key exists as long as the
// process that renews the lease. The key is usually deleted within two seconds after the lease ends.
// Later writes keep or replace the binding as they do a TTL.
func WithLease(l *Lease) WriteOption {
	return func(s *writeSettings) {
		s.lease = l
		if l == nil {
			s.bad = kv.Errorf(kv.Invalid, "WithLease was given a nil lease: create one with GrantLease")
		}
	}
}

// FixedBound selects the exact point in time that a read sees, which is the same for all keys.
type FixedBound struct {
	at     Timestamp
	byTime bool // set by AtTime; the read must first pass Client.CheckTime
	stale  time.Duration
	err    *kv.Error // set if the bound is invalid
}

// Strong reads the newest state, which includes every write acknowledged before the read began.
func Strong() FixedBound { return FixedBound{} }

// At reads the state at a timestamp, which must come from the cluster. Any replica that has caught
// up to the timestamp may serve the read.
func At(t Timestamp) FixedBound {
	if t == 0 {
		return FixedBound{err: kv.Errorf(kv.Invalid, "cannot read at timestamp 0: use Strong to read the newest state")}
	}
	return FixedBound{at: t}
}

// StaleBy reads the state as of d ago. Any replica that lags by no more than d may serve the read. The
// read fails if none is within reach. StaleBy does not verify that cluster time is accurate;
// Client.CheckTime does.
func StaleBy(d time.Duration) FixedBound { return FixedBound{stale: d} }

// Bound sets the maximum staleness of a read, and lets the serving replica choose the timestamp.
// The read goes to the nearest replica that is recent enough, or to the leader.
type Bound struct {
	notBefore Timestamp
	stale     time.Duration
	err       *kv.Error // set if the bound is invalid
}

// AtMostStale reads a state that is at most d old, or fails if no replica within reach is that recent.
// The age is measured with monotonic clocks. The client's wall clock decides only if no node can report
// the age of a timestamp.
func AtMostStale(d time.Duration) Bound {
	if d < 0 {
		return Bound{err: kv.Errorf(kv.Invalid, "AtMostStale must not be negative, got %v", d)}
	}
	return Bound{stale: d}
}

// NotBefore reads a state that includes every commit up to t, which must come from the cluster.
// Pass the timestamp of your last commit to read your own writes.
func NotBefore(t Timestamp) Bound { return Bound{notBefore: t} }

// AnyBound is the set of types that WithBound accepts.
type AnyBound interface{ Bound | FixedBound }

// anyBound holds either kind of bound. The zero value is Strong.
type anyBound struct {
	fixed FixedBound
	most  Bound
}

func (anyBound) isReadOption()          {}
func (o anyBound) scan(s *scanSettings) { s.bound = o }

// WithBound sets the staleness of a read. The default is Strong.
func WithBound[B AnyBound](b B) ReadOption {
	switch b := any(b).(type) {
	case FixedBound:
		return anyBound{fixed: b}
	case Bound:
		return anyBound{most: b}
	}
	return anyBound{}
}

// TxOption is an option for Update and Begin.
type TxOption func(*txSettings)

type txSettings struct {
	attemptsMax int
	tag         string
	priority    Priority
	trace       *Trace
	protection  time.Duration
	bad         *kv.Error // of an invalid option
}

// WithMaxAttempts makes Update give up with a *ConflictError after n attempts. The default, 0,
// retries until the context ends.
func WithMaxAttempts(n int) TxOption { return func(s *txSettings) { s.attemptsMax = n } }

// WithTag sets a label for the transaction, which is passed to Hooks.TxStart.
func WithTag(tag string) TxOption { return func(s *txSettings) { s.tag = tag } }

// WithPriority sets the priority that decides which transaction wins when two compete for locks.
func WithPriority(p Priority) TxOption { return func(s *txSettings) { s.priority = p } }

// WithTrace records all requests of the transaction in t, which is filled in when the transaction
// ends.
func WithTrace(t *Trace) TxOption { return func(s *txSettings) { s.trace = t } }

// Priority is a number of hours added to a transaction's age. When two transactions compete for
// locks, the older one wins. Writes outside transactions have PriorityNormal.
type Priority int8

// These are the usual priorities.
const (
	PriorityLow    Priority = -1
	PriorityNormal Priority = 0
	PriorityHigh   Priority = 1
)

// SnapshotOption is an option for View and Snapshot.
type SnapshotOption func(*FixedBound)

// WithSnapshotBound selects the point in time that a snapshot reads. The default is Strong.
func WithSnapshotBound(b FixedBound) SnapshotOption { return func(s *FixedBound) { *s = b } }
