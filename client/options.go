package client

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
)

// Option changes how Open makes a Client.
type Option func(*settings)

type settings struct {
	tls      *tls.Config
	certs    *string    // the folder, in place of tls
	token    *userToken // nil: none
	log      *slog.Logger
	locality string
	farFrom  time.Duration // router.Config.FarFrom
	hooks    Hooks
	lazy     bool // WithLazySnapshots
}

// WithCerts encrypts all connections with a folder that `kvd cert client` has made. The client trusts the nodes that its ca.crt
// vouches for, whatever their addresses, and is the user whom tls.crt names. For a user with a token, ca.crt is enough.
// The files are read again for each new connection, so they can be renewed while the program runs.
func WithCerts(dir string) Option { return func(s *settings) { s.tls, s.certs = nil, &dir } }

// WithTLS encrypts all connections as a configuration says. It is for what WithCerts cannot do, such as keys that are in no
// file, or a proxy that ends TLS. Of the two options the later one counts.
func WithTLS(c *tls.Config) Option { return func(s *settings) { s.tls, s.certs = c, nil } }

// dialer encrypts as the options say; nil: not at all.
func (s *settings) dialer() (*certs.Dialer, *kv.Error) {
	if s.certs == nil {
		return certs.DialerOf(s.tls), nil
	}
	folder, err := certs.OpenClient(*s.certs)
	if err != nil {
		return nil, kv.AsError(err)
	}
	log := cmp.Or(s.log, slog.Default())
	return folder.ClientDialer(func(err error) { log.Warn("the old certificates stay in use", "err", err) }), nil
}

// WithLogger is where the client says what is worth saying; the default is slog.Default().
func WithLogger(l *slog.Logger) Option { return func(s *settings) { s.log = l } }

// WithLocality is where the client runs, in the words of the nodes' --locality: "region=x,zone=y". Reads
// that any replica may answer go to the one with the most tiers in common that can serve. Nodes hear of it, too: partitions
// are led in the region from which most of their writes come.
func WithLocality(l string) Option { return func(s *settings) { s.locality = l } }

// WithHooks sets functions that hear of what the client does.
func WithHooks(h Hooks) Option { return func(s *settings) { s.hooks = h } }

// WithLazySnapshots lets a View or a transaction choose its state as late as possible, so that its
// first read does not involve the timestamp oracle. All reads still see one state, which includes
// every commit that ended before the first read began. But that state may also include what other
// clients commit after the first read has returned. It never includes this client's own later
// commits. The option saves a request, and a long round trip if the oracle is far away.
func WithLazySnapshots() Option { return func(s *settings) { s.lazy = true } }

// ScanOption changes one Scan or Count.
type ScanOption interface{ scan(*scanSettings) }

// ReadOption changes one read; every one is a ScanOption as well.
type ReadOption interface {
	ScanOption
	read(*anyBound)
}

type scanSettings struct {
	bound    anyBound
	limit    int
	reverse  bool
	keysOnly bool
}

type scanOption func(*scanSettings)

func (o scanOption) scan(s *scanSettings) { o(s) }

// Limit ends a scan after n pairs; 0 is no limit.
func Limit(n int) ScanOption { return scanOption(func(s *scanSettings) { s.limit = n }) }

// Reverse scans from the end of the range to its start.
func Reverse() ScanOption { return scanOption(func(s *scanSettings) { s.reverse = true }) }

// KeysOnly leaves out values.
func KeysOnly() ScanOption { return scanOption(func(s *scanSettings) { s.keysOnly = true }) }

// WriteOption changes one write.
type WriteOption func(*writeSettings)

type writeSettings struct {
	expect Expect
	life   lifetime
	bad    *kv.Error // an option that cannot be
}

// If makes a Put or Delete conditional: it fails with an *ExpectationError and does
// nothing if the key is not as expected.
func If(e Expect) WriteOption { return func(s *writeSettings) { s.expect = e } }

// WithTTL has the key of a Put expire: it goes by itself when so much time has passed since the commit, by the clock of the cluster, and
// usually within a second after. Any later write of the key begins anew: without WithTTL the key stays. So a session is kept by another
// Put WithTTL. Each key goes by itself, whatever was written with it.
func WithTTL(d time.Duration) WriteOption {
	return func(s *writeSettings) {
		s.life.ttl = d
		if err := s.life.check(); err != nil {
			s.bad = err
		}
	}
}

// WithLease has the key of a Put go when a lease has ended, usually within a second after: so it stays as long as the process that keeps the
// lease is alive. Any later write of the key begins anew.
func WithLease(l *Lease) WriteOption {
	return func(s *writeSettings) {
		if s.life.lease = l; l == nil {
			s.bad = kv.Errorf(kv.Invalid, "WithLease without a lease: GrantLease makes one")
		}
	}
}

// FixedBound says how old a state may be read: one state, the same for all keys.
type FixedBound struct {
	at     Timestamp
	byTime bool // at stands for a time of day, which the cluster must vouch for
	stale  time.Duration
	err    *kv.Error // why it cannot be kept
}

// Strong reads the newest state: all that was acknowledged before the read began is seen.
func Strong() FixedBound { return FixedBound{} }

// At reads the state at a timestamp, which must come from the cluster. Any replica that has all up to it
// may answer.
func At(t Timestamp) FixedBound {
	if t == 0 {
		return FixedBound{err: kv.Errorf(kv.Invalid, "at timestamp 0 there is nothing: Strong reads the newest state")}
	}
	return FixedBound{at: t}
}

// StaleBy reads the state a while ago, as of the newest timestamp that the client has observed. Any
// replica may answer, also one that lags behind by no more than that. It does not check that cluster
// time is right; Client.CheckTime does.
func StaleBy(d time.Duration) FixedBound { return FixedBound{stale: d} }

// Bound says how old a state may be read at most; who answers chooses which: the nearest replica
// that has something new enough, or the leader.
type Bound struct {
	notBefore Timestamp
	stale     time.Duration
	err       *kv.Error // why it cannot be kept
}

// AtMostStale reads a state that is not older than d, by the newest timestamp that the client has observed.
func AtMostStale(d time.Duration) Bound {
	if d < 0 {
		return Bound{err: kv.Errorf(kv.Invalid, "at most %v stale: it must not be negative", d)}
	}
	return Bound{stale: d}
}

// NotBefore reads a state that holds every commit up to a timestamp, which must come from
// the cluster: with that of one's own commit, one reads one's own writes.
func NotBefore(t Timestamp) Bound { return Bound{notBefore: t} }

// AnyBound is the bounds that WithBound takes.
type AnyBound interface{ Bound | FixedBound }

// anyBound is either; the zero value is Strong.
type anyBound struct {
	fixed FixedBound
	most  Bound
}

func (o anyBound) read(b *anyBound)     { *b = o }
func (o anyBound) scan(s *scanSettings) { s.bound = o }

// WithBound sets how old a state may be read; the default is Strong.
func WithBound[B AnyBound](b B) ReadOption {
	switch b := any(b).(type) {
	case FixedBound:
		return anyBound{fixed: b}
	case Bound:
		return anyBound{most: b}
	}
	return anyBound{}
}

// TxOption changes one transaction.
type TxOption func(*txSettings)

type txSettings struct {
	attemptsMax int
	tag         string
	priority    Priority
	trace       *Trace
}

// WithMaxAttempts ends Update with a *ConflictError after n attempts. The default, 0, is to go on
// until the context ends.
func WithMaxAttempts(n int) TxOption { return func(s *txSettings) { s.attemptsMax = n } }

// WithTag names a transaction for the hooks.
func WithTag(tag string) TxOption { return func(s *txSettings) { s.tag = tag } }

// WithPriority says who shall win when transactions wait for each other's locks.
func WithPriority(p Priority) TxOption { return func(s *txSettings) { s.priority = p } }

// WithTrace has t filled with all requests that the transaction makes, when it ends.
func WithTrace(t *Trace) TxOption { return func(s *txSettings) { s.trace = t } }

// Priority is by how many hours a transaction counts as older than it is. Of two that wait for
// each other's locks the older one wins; so nobody starves, whatever the priorities.
type Priority int8

// Usual priorities.
const (
	PriorityLow    Priority = -1
	PriorityNormal Priority = 0
	PriorityHigh   Priority = 1
)

// SnapshotOption changes one View or Snapshot.
type SnapshotOption func(*FixedBound)

// WithSnapshotBound sets how old a state is read; the default is Strong.
func WithSnapshotBound(b FixedBound) SnapshotOption { return func(s *FixedBound) { *s = b } }
