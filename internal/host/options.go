package host

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/origin"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/replication"
)

// SupportDurationDefault, 600 ms, is the support duration of a new cluster: how long one node's
// promise not to elect other leaders lasts. The design rules call it D (L58).
const SupportDurationDefault = datadir.SupportDefault

// ReadMode selects how a leader confirms that it still leads before it responds to a read.
type ReadMode string

// The read modes.
const (
	ReadLease  ReadMode = "lease"  // use the lease; requires clocks that run at about the same rate
	ReadQuorum ReadMode = "quorum" // a majority confirms the leader; does not depend on clocks
)

// CommitMode selects how a leader commits transactions that span several partitions. Every node can
// participate in either protocol, whatever its own mode.
type CommitMode string

// The commit modes.
const (
	CommitAuto     CommitMode = "auto"      // parallel if this node leads all partitions involved, otherwise two-phase
	CommitTwoPhase CommitMode = "two-phase" // two sequential consensus rounds
	CommitParallel CommitMode = "parallel"  // one consensus round in all partitions at once
)

var commitModes = map[CommitMode]partition.CommitMode{
	CommitAuto: partition.Auto, CommitTwoPhase: partition.TwoPhase, CommitParallel: partition.Parallel,
}

// Options configures a node. Data and Listen are required; a zero value in any other field selects
// its default.
type Options struct {
	Data     string
	Listen   string   // host:port for clients and peers; port 0 picks a free port
	Join     []string // addresses of the cluster's nodes; empty for a single node
	Locality string   // for example "region=x,zone=y"
	ReadMode ReadMode
	Commit   CommitMode
	Loops    int // number of event loops; may change between starts
	// Retention is how long old versions are kept in keyspaces that have no retention of their own.
	// The default is one hour.
	Retention time.Duration
	Network   Network
	Limits    Limits
	Storage   Storage
	Timing    Timing
	Log       hclog.Logger
	// Services registers the client-facing services on the gRPC server before it starts serving. It
	// returns the non-gRPC protocols to serve on the same port.
	Services func(grpc.ServiceRegistrar, *Host) mux.Protocols
	// Admin sends an admin request to another node. If it is nil, this node can found a cluster but
	// cannot join one.
	Admin AdminCall
	// Founding, if set, decides whether this node may found or join a cluster.
	Founding Founding
	// EtcdMember is set if the node will register a name as an etcd member. A new node is then not
	// ready before that. If the member was removed and added again, Open sets its old store aside.
	EtcdMember bool
	// Replicas is the field of node.Config. It has no effect on a cluster that exists already.
	Replicas int
	AuditLog AuditLog
	// ClusterID, if not 0, is the only cluster that an empty directory joins. The node then founds none. A
	// directory that belongs to a cluster ignores it, because a recovery changes the ID.
	ClusterID uint64
	// Expiry receives the reports of the event loops on expired keys, and must not block. Keys of leases are
	// deleted only if its owner calls LeasesEnded.
	Expiry func(loop int, r node.ExpiryReport)
	// ClusterVersionMax keeps the cluster from advancing beyond this version, so that its nodes can
	// return to an earlier release (rule V8). Every node needs it. 0 lets the version advance.
	ClusterVersionMax kv.Version
	// Embedded is set if the node shares its process with an application. The node then never runs the
	// garbage collector, and outlasts a failure (see Host.Halt). If Listen is empty, it has no port
	// and no peers (see Host.InProcess).
	Embedded bool
}

// AdminCall sends an admin request to the node at an address. That node forwards requests that it
// cannot serve itself.
type AdminCall func(ctx context.Context, address string, req *kv.AdminRequest) (*kv.AdminResponse, error)

// Network configures a node's addresses and transport security.
type Network struct {
	Advertise   string // address at which others reach this node; defaults to Listen
	AdminListen string // host:port of the HTTP admin port; empty disables it
	// AlsoListen lists further addresses that serve the same as Options.Listen.
	AlsoListen []string
	// AssumeSelf keeps the node from dialing its advertised address while it forms a cluster. The
	// address then need not be reachable from the node itself. An empty Options.Join implies it.
	AssumeSelf bool
	// Certs holds this node's certificates. If it is set, connections use TLS; if it is nil, none
	// do.
	Certs *certs.Folder
	// Insecure allows plaintext connections on non-loopback addresses, and alongside TLS if Certs
	// is set. A plaintext connection has full read and write access.
	Insecure bool
	// PlainAt, if set, limits Insecure to some local addresses of the main port.
	PlainAt func(local net.Addr) bool
	// PeerDialer, if set, secures the connections to other nodes, whatever Certs and Insecure say.
	PeerDialer *certs.Dialer
	// Dial opens links and tunnels to other nodes. Tests set it to simulate network failures. The
	// default dials TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Limits bounds the load that a node accepts.
type Limits struct {
	RequestsMax            int   // maximum number of requests in flight
	RequestBytesMax        int64 // maximum total size of the writes that wait for the disk
	MemoryBytes            int64 // budget for requests, responses and watches; 0 means unlimited
	SnapshotBytesPerSecond int64 // total rate of outgoing snapshots, or Off
	// Ports is the number of additional ports opened with OpenPort. The limit on client connections
	// is divided equally among them and Listen.
	Ports int
}

// Storage sets the sizes of a node's caches and files, in bytes.
type Storage struct {
	// CacheBytes is the total size of the engine's caches of blocks and newest versions.
	CacheBytes      int64
	MemTableBytes   int64
	EntryCacheBytes int64 // in-memory cache of the newest log entries
	LogKeepBytes    int64 // log size that triggers an engine flush
	LogSegmentBytes int64
	ReserveBytes    int64 // size of the reserve file, which is deleted when the disk is full
	HeadroomBytes   int64 // disk space that new data must leave free, or Off
	// GrowMemTables and GrowBlockCache make a small store use only a part of MemTableBytes and of the
	// cache of blocks.
	GrowMemTables, GrowBlockCache bool
}

// Timing holds the timeouts and intervals of a node. Tests shorten them.
type Timing struct {
	Support     time.Duration // support duration; 0 uses the stored value or the default
	Drain       time.Duration // time allowed for transferring leaderships before a stop
	Retain      time.Duration // interval between checks for expired versions; default 30 s
	SlowRequest time.Duration // latency at which a request is recorded as slow
	// Wall returns the wall-clock time. Tests set it to skip ahead. The default is time.Now.
	Wall func() time.Time
	Core core.Options
}

// Off disables a limit when it is used in place of a number of bytes.
const Off = -1

// PartitionBytesMin is the smallest allowed split threshold. Partition sizes are estimated from
// engine blocks, so smaller sizes cannot be measured.
const PartitionBytesMin = 64 << 10

// Default values of the options.
const (
	LoopsDefault                  = 1
	RequestsMaxDefault            = 65_536
	RequestBytesMaxDefault        = 512 << 20
	SnapshotBytesPerSecondDefault = 64 << 20
	EntryCacheBytesDefault        = 64 << 20
	LogKeepBytesDefault           = 256 << 20
	ReserveBytesDefault           = 64 << 20
	DrainDefault                  = 10 * time.Second
	SlowRequestDefault            = 100 * time.Millisecond
	tickInterval                  = 10 * time.Millisecond
)

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (o *Options) setDefaults() {
	setDefault(&o.ReadMode, ReadQuorum)
	setDefault(&o.Commit, CommitAuto)
	setDefault(&o.Loops, LoopsDefault)
	setDefault(&o.Limits.RequestsMax, RequestsMaxDefault)
	setDefault(&o.Limits.RequestBytesMax, RequestBytesMaxDefault)
	setDefault(&o.Limits.SnapshotBytesPerSecond, SnapshotBytesPerSecondDefault)
	setDefault(&o.Storage.CacheBytes, mvcc.CacheBytesDefault)
	setDefault(&o.Storage.MemTableBytes, mvcc.MemTableBytesDefault)
	setDefault(&o.Storage.EntryCacheBytes, EntryCacheBytesDefault)
	setDefault(&o.Storage.LogKeepBytes, LogKeepBytesDefault)
	setDefault(&o.Storage.ReserveBytes, ReserveBytesDefault)
	setDefault(&o.Timing.SlowRequest, SlowRequestDefault)
	setDefault(&o.Timing.Drain, DrainDefault)
	if o.Timing.Wall == nil {
		o.Timing.Wall = time.Now
	}
	if wall := o.Timing.Wall; o.Timing.Core.ClockSynchronized == nil {
		o.Timing.Core.ClockSynchronized = func() bool { return synchronized(wall) }
	}
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
}

// Validate checks the options. The error names the invalid option.
func (o *Options) Validate() error {
	checks := []func() error{
		o.validateAddresses, o.validateLocality, o.validateLimits, o.validateRetention, o.validateVersionMax,
	}
	for _, c := range checks {
		if err := c(); err != nil {
			return err
		}
	}
	if o.Data == "" {
		return kv.Errorf(kv.Invalid, "no data directory; specify one with --data")
	}
	if _, known := commitModes[o.Commit]; o.Commit != "" && !known {
		return kv.Errorf(kv.Invalid, "invalid commit mode %q; use auto, two-phase or parallel", o.Commit)
	}
	if o.ReadMode != "" && o.ReadMode != ReadLease && o.ReadMode != ReadQuorum {
		return kv.Errorf(kv.Invalid, "invalid read-mode %q; use lease or quorum", o.ReadMode)
	}
	if o.Loops < 0 || o.Loops > kv.LoopsMax {
		return kv.LimitError("loops", kv.LoopsMax, int64(o.Loops), "choose 1 to 64; more loops than CPUs do not help")
	}
	if o.Timing.Support != 0 {
		return o.params(o.Timing.Support).Validate()
	}
	return nil
}

func (o *Options) validateAddresses() error {
	if o.Listen == "" && !o.Embedded {
		return kv.Errorf(kv.Invalid, "no address to listen on; specify one with --listen, for example 127.0.0.1:7411")
	}
	addresses := []struct{ name, address string }{
		{"listen", o.Listen}, {"advertise", o.Network.Advertise}, {"admin-listen", o.Network.AdminListen},
	}
	for _, a := range o.Join {
		addresses = append(addresses, struct{ name, address string }{"join", a})
	}
	for _, a := range addresses {
		if a.address == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(a.address); err != nil || len(a.address) > kv.AddressBytesMax {
			return kv.Errorf(kv.Invalid, "--%s %q must have the form HOST:PORT and be at most %d bytes long",
				a.name, a.address, kv.AddressBytesMax)
		}
	}
	for _, a := range o.Network.AlsoListen {
		if err := o.Network.CheckListen("listen", a); err != nil {
			return err
		}
	}
	for _, a := range addresses[:3:3] {
		if a.name == "advertise" || a.address == "" {
			continue
		}
		if err := o.Network.CheckListen(a.name, a.address); err != nil {
			return err
		}
	}
	return nil
}

// CheckListen validates the listening address given for the flag name. It rejects a malformed
// address, and a non-loopback address unless Certs or Insecure is set.
func (n *Network) CheckListen(name, address string) error {
	if _, _, err := net.SplitHostPort(address); err != nil || len(address) > kv.AddressBytesMax {
		return kv.Errorf(kv.Invalid, "--%s %q must have the form HOST:PORT and be at most %d bytes long",
			name, address, kv.AddressBytesMax)
	}
	if n.Certs == nil && !n.Insecure && !origin.OnLoopback(address) {
		return kv.Errorf(kv.Invalid,
			"--%s %s is reachable from other machines; use --certs (create them with kvd cert), listen on 127.0.0.1, or pass --insecure if the network is trusted", name, address)
	}
	return nil
}

func (o *Options) validateLocality() error {
	if len(o.Locality) > kv.LocalityBytesMax {
		return kv.LimitError("LocalityBytesMax", kv.LocalityBytesMax, int64(len(o.Locality)), "shorten --locality")
	}
	if !isListOfTiers(o.Locality) {
		return kv.Errorf(kv.Invalid, "invalid --locality %q; use a list such as region=eu,zone=a", o.Locality)
	}
	if p := o.Timing.Core.PreferLeaders; !isListOfTiers(p) {
		return kv.Errorf(kv.Invalid,
			"invalid --prefer-leaders %q; give the first tiers of a locality, such as region=eu", p)
	}
	return nil
}

// isListOfTiers reports whether text is empty, or has the form NAME=VALUE,NAME=VALUE.
func isListOfTiers(text string) bool {
	for part := range strings.SplitSeq(text, ",") {
		if k, v, ok := strings.Cut(part, "="); !ok || k == "" || v == "" {
			return text == ""
		}
	}
	return true
}

func (o *Options) validateRetention() error {
	if err := kv.CheckRetention(o.Retention); err != nil {
		return err
	}
	if d := o.Timing.Core.HoldMax; d != 0 && d < kv.RetentionMin {
		return kv.Errorf(kv.Invalid,
			"hold-max %v is too short; the minimum is %v, because all versions are kept at least that long", d, kv.RetentionMin)
	}
	return nil
}

func (o *Options) validateLimits() error {
	for _, n := range []struct {
		name  string
		value int64
	}{
		{"requests-max", int64(o.Limits.RequestsMax)},
		{"request-bytes-max", o.Limits.RequestBytesMax},
		{"cache-bytes", o.Storage.CacheBytes},
		{"memtable-bytes", o.Storage.MemTableBytes},
		{"entry-cache-bytes", o.Storage.EntryCacheBytes},
		{"log-keep-bytes", o.Storage.LogKeepBytes},
		{"log-segment-bytes", o.Storage.LogSegmentBytes},
		{"reserve-bytes", o.Storage.ReserveBytes},
	} {
		if n.value < 0 {
			return kv.Errorf(kv.Invalid, "%s is %d; it must be positive, or 0 for the default", n.name, n.value)
		}
	}
	if n := o.Limits.SnapshotBytesPerSecond; n < Off {
		return kv.Errorf(kv.Invalid, "snapshot-bytes-per-second is %d; it must be positive, 0 for the default, or off",
			n)
	}
	if n := o.Storage.HeadroomBytes; n < Off {
		return kv.Errorf(kv.Invalid, "headroom-bytes is %d; it must be positive, 0 for the default, or off", n)
	}
	if n := o.Timing.Core.PartitionBytes; n > 0 && n < PartitionBytesMin {
		return kv.Errorf(kv.Invalid,
			"partition-size is %d bytes; it must be at least %dKiB (for example 512MiB), or off",
			n, PartitionBytesMin>>10)
	}
	if o.Limits.RequestsMax > slotMask {
		return kv.LimitError("requests-max", slotMask, int64(o.Limits.RequestsMax), "lower it")
	}
	return nil
}

// params returns the liveness parameters for the support duration d. The heartbeat interval scales
// with d, and the election timeout is at least d.
func (o *Options) params(d time.Duration) *replication.Params {
	p := replication.DefaultParams()
	if d != p.SupportDuration {
		p.HeartbeatInterval = d / 6
		p.SupportDuration = d
		p.ElectionTicks = max(p.ElectionTicks, int((d+p.RaftTick-1)/p.RaftTick))
	}
	return &p
}

// partitionOptions returns the options for each partition, whose request limit is capped by the
// node's.
func (o *Options) partitionOptions() partition.Options {
	return partition.Options{
		RequestsMax: min(o.Limits.RequestsMax, partition.RequestsMaxDefault),
		Commit:      commitModes[o.Commit],
		TimeAll:     true,
	}
}

// joinList returns the distinct --join addresses.
func (o *Options) joinList() []string {
	var list []string
	for _, a := range o.Join {
		a = strings.TrimSpace(a)
		if a != "" && !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	return list
}

func (o *Options) String() string {
	return fmt.Sprintf("data %s, listen %s, join %s", o.Data, o.Listen, strings.Join(o.Join, ","))
}
