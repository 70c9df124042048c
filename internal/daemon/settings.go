package daemon

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/console"
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

// config holds the parsed settings of kvd start.
type config struct {
	host         host.Options
	logFormat    string
	logLevel     string
	dev          bool
	httpHosts    []string
	consoleData  console.DataAccess
	gcPercent    int
	growGarbage  bool // gcPercent is only a limit, because it was not set explicitly
	memoryLimit  int64
	memorySource string // the source of memoryLimit
	listeners    listeners
	rootPassword string // of etcd's user root, for the join of a new node

	// announce, if set, logs remarks on the settings before the node starts.
	announce func(hclog.Logger)
	// prepare, if set, runs after the node has started and before the listeners serve. An error
	// stops the node.
	prepare func(context.Context, listenerNode) error
	// asEtcd makes a removed node exit with code 0 at every later start too, as etcd does.
	asEtcd bool
}

// setting describes one configuration option. Its key is the name of both the flag and the entry in
// the configuration file. The environment variable is KVD_ followed by the key in upper case, with
// underscores for hyphens.
type setting struct {
	key     string
	def     string
	help    string
	apply   func(*config, string) error
	isBool  bool
	isList  bool   // the flag is repeatable
	example string // the value's placeholder in the help
}

// settings lists all settings, in the order in which they are applied.
var settings = []setting{
	text("data", "", "DIR", "data directory of the node (required)", func(c *config) *string { return &c.host.Data }),
	text("listen", kv.AddressDefault, "HOST:PORT", "address on which to serve clients and other nodes; port 0 picks a free port", func(c *config) *string { return &c.host.Listen }),
	text("advertise", "", "HOST:PORT", "address at which clients and other nodes reach this node, if it differs from --listen", func(c *config) *string { return &c.host.Network.Advertise }),
	text("admin-listen", "127.0.0.1:0", "HOST:PORT", "HTTP address for the web console, /livez, /readyz, /metrics and, on loopback, /debug/pprof; \"none\" disables it", func(c *config) *string { return &c.host.Network.AdminListen }),
	{key: "join", example: "A,B,C", help: "addresses of the cluster's nodes, including this one; use the same list on every node and at every start", apply: applyJoin},
	{key: "cluster-id", example: "ID", help: "the cluster that an empty data directory joins; the node then founds none. Set it to the cluster_id of kvcli status once the cluster runs. KVD_CLUSTER_ID is only for clients", apply: applyClusterID},
	text("locality", "", "region=x,zone=y", "location of this node; the replicas of a partition are spread across locations", func(c *config) *string { return &c.host.Locality }),
	{key: "read-mode", def: string(host.ReadQuorum), example: "MODE", help: "how a leader confirms its leadership for reads and timestamps: quorum asks a majority; lease saves that round trip, but returns stale values if a machine pauses together with its clocks", apply: applyReadMode},
	{key: "commit", def: string(host.CommitAuto), example: "MODE", help: "protocol for cross-partition transactions that this node coordinates: two-phase (two consensus rounds), parallel (one round), or auto (parallel if this node leads all partitions involved); may differ between nodes", apply: applyCommit},
	{key: "loops", def: strconv.Itoa(host.LoopsDefault), example: "N", help: "number of event loops among which the partitions are divided, from 1 to 64; use no more than the machine has spare CPUs; may differ between nodes and between starts", apply: applyLoops},
	{key: "leaders", def: "gather", example: "MODE", help: "leader placement: gather moves the leaders of partitions with writes to the node that gets timestamps fastest, while it has spare CPU; spread gives each node equally many, as far as its CPU load allows. The value on the core's leader applies", apply: applyLeaders},
	{key: "prefer-leaders", example: "region=x", isList: true, help: "first tiers of the locality in which all leaders belong while a voter there can lead; repeat it in order of preference. By default, leaders are near a majority. The value on the core's leader applies", apply: applyPreferLeaders},
	{key: "certs", example: "DIR", help: "directory with the node's certificates, as created by kvd cert node; enables TLS and user authorization", apply: applyCerts},
	flag("insecure", "accept unencrypted connections, which have full access, on non-loopback addresses, or alongside TLS while a cluster migrates to certificates", func(c *config) *bool { return &c.host.Network.Insecure }),
	list("http-hosts", "NAME,...", "further host names by which HTTP clients may address this node without TLS, such as that of a load balancer; other names are refused, to keep web pages out", func(c *config, name string) error {
		c.httpHosts = append(c.httpHosts, name)
		return nil
	}),
	{key: "console-data", def: string(console.DataAdmins), example: "WHO", help: "which viewers of the console see stored keys, values and locks: admins (who log in over HTTPS), local (also viewers on this machine over plain HTTP), all or off", apply: applyConsoleData},
	text("log-format", "text", "FORMAT", "format of log messages: text or json",
		func(c *config) *string { return &c.logFormat }),
	text("log-level", "info", "LEVEL", "minimum level of log messages: trace, debug, info, warn or error", func(c *config) *string { return &c.logLevel }),
	flag("dev", "has no effect, because gRPC reflection is always on", func(c *config) *bool { return &c.dev }),
	number("requests-max", host.RequestsMaxDefault, "maximum number of in-flight requests on this node",
		func(c *config, n int64) { c.host.Limits.RequestsMax = int(n) }),
	size("request-bytes-max", host.RequestBytesMaxDefault, "maximum total size of the writes that wait for this node's disk; unless this is set, a low --memory-limit reduces it",
		func(c *config, n int64) { c.host.Limits.RequestBytesMax = n }),
	sizeOrOff("partition-size", core.PartitionBytesDefault, "size above which a partition is split automatically, at least 64KiB; \"off\" allows only manual splits. Unless this is set, a partition that every node stores may grow to 4GiB. The value on the core's leader applies", func(c *config, n int64) { c.host.Timing.Core.PartitionBytes = n }),
	sizeOrOff("snapshot-bytes-per-second", host.SnapshotBytesPerSecondDefault, "rate limit for sending replica snapshots to other nodes; \"off\" removes the limit", func(c *config, n int64) { c.host.Limits.SnapshotBytesPerSecond = n }),
	size("cache-bytes", 0, "size of the storage engine's caches of blocks and newest versions; 0, the default, lets it grow with the data, up to a size that is derived from the memory", func(c *config, n int64) { c.host.Storage.CacheBytes = n }),
	size("memtable-bytes", 0, "size of a memtable, in which the storage engine buffers writes before it flushes them to disk; 0, the default, lets it grow with the data, up to a size that is derived from the memory", func(c *config, n int64) { c.host.Storage.MemTableBytes = n }),
	size("entry-cache-bytes", host.EntryCacheBytesDefault, "maximum size of the in-memory cache of write-ahead log entries that are still to be applied or replicated; unless this is set, it is smaller on a node with little memory", func(c *config, n int64) { c.host.Storage.EntryCacheBytes = n }),
	size("log-keep-bytes", host.LogKeepBytesDefault, "size of the write-ahead log that triggers a flush of the storage engine, so that the log can be truncated", func(c *config, n int64) { c.host.Storage.LogKeepBytes = n }),
	size("log-segment-bytes", 64<<20, "size of one segment file of the write-ahead log; unless this is set, it is smaller on a node with little memory",
		func(c *config, n int64) { c.host.Storage.LogSegmentBytes = n }),
	size("reserve-bytes", host.ReserveBytesDefault, "size of a reserve file that is deleted to free space when the disk is full", func(c *config, n int64) { c.host.Storage.ReserveBytes = n }),
	sizeOrOff("headroom-bytes", 0, "free disk space below which writes that add data are rejected; 0, the default, derives it from the sizes of the disk, log segments and memtables; \"off\" disables the check", func(c *config, n int64) { c.host.Storage.HeadroomBytes = n }),
	duration("support-duration", "", "how long a node promises another not to elect new leaders, which bounds leader leases and delays failover; fixed for the whole cluster at its first start, at 600ms unless this is set", func(c *config, d time.Duration) { c.host.Timing.Support = d }),
	duration("drain-timeout", "10s", "how long a shutdown waits for leadership transfers, and then again for in-flight calls", func(c *config, d time.Duration) { c.host.Timing.Drain = d }),
	duration("slow-request", "100ms", "latency above which a request is logged and recorded for kvcli slow", func(c *config, d time.Duration) { c.host.Timing.SlowRequest = d }),
	text("audit-log", "", "FILE", "file in which to record who wrote what, admin calls and denials, as JSON lines; each node needs its own", func(c *config) *string { return &c.host.AuditLog.Path }),
	size("audit-log-bytes", host.AuditLogBytesDefault, "size of the audit log and its seven rotated files together", func(c *config, n int64) { c.host.AuditLog.BytesMax = n }),
	flag("audit-reads", "record reads in the audit log too", func(c *config) *bool { return &c.host.AuditLog.Reads }),
	duration("dead-after", "5m", "how long a node may be unresponsive before its replicas are rebuilt on other nodes", func(c *config, d time.Duration) { c.host.Timing.Core.DeadAfter = d }),
	{key: "cluster-version-max", def: "0", example: "N", help: "holds the cluster at this version, so that all nodes can run a new release and still return to the previous one; set it on every node. 0 lets the version advance once all nodes support it", apply: applyVersionMax},
	durationOrOff("merge-after", "10m", "how long small neighboring partitions must be idle before they merge; \"off\" disables automatic merges. The value on the core's leader applies", func(c *config, d time.Duration) { c.host.Timing.Core.MergeAfter = d }),
	durationOrOff("compare-interval", "24h", "interval of the background consistency check, which compares the replicas of each partition and rebuilds one that differs from the majority; \"off\" disables it. The value on the core's leader applies", func(c *config, d time.Duration) { c.host.Timing.Core.CompareEvery = d }),
	duration("retention", "1h", "how long old versions are kept in keyspaces that set no retention of their own; at least 10m", func(c *config, d time.Duration) { c.host.Retention = d }),
	duration("hold-max", "24h", "longest time for which an open snapshot protects its versions from garbage collection. The value on the core's leader applies", func(c *config, d time.Duration) { c.host.Timing.Core.HoldMax = d }),
	number("gc-percent", gcPercentDefault, "percentage by which the heap may grow between garbage collections, like GOGC, but excluding the storage engine's blocks and memtables; unless it is set, a small store uses less", func(c *config, n int64) { c.gcPercent = int(min(n, math.MaxInt32)) }),
	size(memoryLimit, 0, "soft limit on the memory of the process, including its caches but not the OS page cache; also determines the memory budget for requests and the cache sizes that are not set. The default is the cgroup's limit; 0 means no limit", func(c *config, n int64) { c.memoryLimit = n }),
}

func settingOf(key string) *setting {
	i := slices.IndexFunc(settings, func(s setting) bool { return s.key == key })
	if i < 0 {
		return nil
	}
	return &settings[i]
}

func text(key, def, example, help string, field func(*config) *string) setting {
	return setting{key: key, def: def, example: example, help: help, apply: func(c *config, v string) error {
		*field(c) = v
		return nil
	}}
}

// list returns a setting with several values, which are separated by commas or given in repeated
// flags.
func list(key, example, help string, add func(*config, string) error) setting {
	return setting{key: key, example: example, help: help, isList: true, apply: func(c *config, v string) error {
		for part := range strings.SplitSeq(v, ",") {
			part = strings.TrimSpace(part)
			if part != "" {
				if err := add(c, part); err != nil {
					return err
				}
			}
		}
		return nil
	}}
}

func flag(key, help string, field func(*config) *bool) setting {
	return setting{key: key, def: "false", help: help, isBool: true, apply: func(c *config, v string) error {
		b, err := strconv.ParseBool(v)
		if err != nil {
			return invalidValue(key, v, "must be true or false")
		}
		*field(c) = b
		return nil
	}}
}

func number(key string, def int64, help string, set func(*config, int64)) setting {
	return setting{key: key, def: strconv.FormatInt(def, 10), example: "N", help: help, apply: func(
		c *config, v string,
	) error {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < 0 {
			return invalidValue(key, v, "must be 0 or a positive number")
		}
		set(c, n)
		return nil
	}}
}

func size(key string, def int64, help string, set func(*config, int64)) setting {
	return setting{key: key, def: kv.FormatBytes(def), example: "BYTES", help: help, apply: func(
		c *config, v string,
	) error {
		n, err := units.ParseBytes(v)
		if err != nil {
			return invalidValue(key, v, "must be a number of bytes, optionally with a unit, like 4GB or 64MiB")
		}
		set(c, n)
		return nil
	}}
}

// sizeOrOff returns a size setting that also accepts "off", which sets host.Off.
func sizeOrOff(key string, def int64, help string, set func(*config, int64)) setting {
	return orOff(size(key, def, help, set), set)
}

// durationOrOff is like sizeOrOff, for a duration.
func durationOrOff(key, def, help string, set func(*config, time.Duration)) setting {
	return orOff(duration(key, def, help, set), set)
}

func orOff[T ~int64](s setting, set func(*config, T)) setting {
	parse := s.apply
	s.apply = func(c *config, v string) error {
		if v == "off" {
			set(c, host.Off)
		} else if err := parse(c, v); err != nil {
			return kv.Errorf(kv.Invalid, "%s; or off", kv.AsError(err).Message)
		}
		return nil
	}
	return s
}

func duration(key, def, help string, set func(*config, time.Duration)) setting {
	return setting{key: key, def: def, example: "DURATION", help: help, apply: func(c *config, v string) error {
		if v == "" {
			return nil
		}
		d, err := units.ParseDuration(v)
		if err != nil || d <= 0 {
			return invalidValue(key, v, "must be a positive duration, like 600ms or 5m")
		}
		set(c, d)
		return nil
	}}
}

func applyClusterID(c *config, v string) error {
	c.host.ClusterID = 0
	if v == "" {
		return nil
	}
	id, err := identity.Parse(v)
	if err != nil {
		return err
	}
	c.host.ClusterID = id
	return nil
}

func applyJoin(c *config, v string) error {
	c.host.Join = nil
	for a := range strings.SplitSeq(v, ",") {
		a = strings.TrimSpace(a)
		if a != "" {
			c.host.Join = append(c.host.Join, a)
		}
	}
	return nil
}

func applyCerts(c *config, dir string) (err error) {
	c.host.Network.Certs, err = openCerts(dir)
	return err
}

// openCerts loads a node's certificates. It returns nil if dir is empty.
func openCerts(dir string) (*certs.Folder, error) {
	if dir == "" {
		return nil, nil
	}
	return certs.OpenNode(dir)
}

func applyReadMode(c *config, v string) error {
	c.host.ReadMode = host.ReadMode(v)
	return nil
}

func applyCommit(c *config, v string) error {
	c.host.Commit = host.CommitMode(v)
	return nil
}

func applyLeaders(c *config, v string) error {
	if v != "gather" && v != "spread" {
		return invalidValue("leaders", v, "must be gather or spread")
	}
	c.host.Timing.Core.Spread = v == "spread"
	return nil
}

func applyPreferLeaders(c *config, v string) error {
	c.host.Timing.Core.PreferLeaders = v
	return nil
}

func applyLoops(c *config, v string) error {
	n, err := strconv.Atoi(v)
	if err != nil || n < 1 || n > kv.LoopsMax {
		return invalidValue("loops", v, fmt.Sprintf("must be a number from 1 to %d", kv.LoopsMax))
	}
	c.host.Loops = n
	return nil
}

func applyVersionMax(c *config, v string) error {
	n, err := strconv.ParseUint(v, 10, 32)
	if err != nil {
		return invalidValue("cluster-version-max", v, "must be a cluster version, as kvcli status shows it, or 0")
	}
	c.host.ClusterVersionMax = kv.Version(n)
	return nil
}

func invalidValue(key, value, is string) error {
	return kv.Errorf(kv.Invalid, "%s %q: %s", key, value, is)
}
