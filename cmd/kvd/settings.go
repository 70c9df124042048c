package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/host"
	"github.com/kvd-db/kvd/kv"
)

// config holds the parsed settings of kvd start.
type config struct {
	host         host.Options
	logFormat    string
	logLevel     string
	dev          bool
	gcPercent    int
	memoryLimit  int64
	listeners    listeners
	certsWarning string // explains why KVD_CERTS is ignored; empty if it is not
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
	text("data", "", "DIR", "the node's directory", func(c *config) *string { return &c.host.Data }),
	text("listen", kv.AddressDefault, "HOST:PORT", "the one port for clients and other nodes; port 0 is any free one", func(c *config) *string { return &c.host.Listen }),
	text("advertise", "", "HOST:PORT", "address under which others reach this node, if it is not that of listen", func(c *config) *string { return &c.host.Network.Advertise }),
	text("admin-listen", "127.0.0.1:0", "HOST:PORT", "HTTP port for the console, /livez, /readyz, /metrics and, on loopback, /debug/pprof; \"none\" for no such port", func(c *config) *string { return &c.host.Network.AdminListen }),
	{key: "join", example: "A,B,C", help: "addresses of the nodes of the cluster, this one among them; the same list on all nodes and at every start", apply: applyJoin},
	text("locality", "", "region=x,zone=y", "where this node is: replicas of a partition are spread over localities", func(c *config) *string { return &c.host.Locality }),
	{key: "read-mode", def: string(host.ReadLease), example: "MODE", help: "lease, or quorum: every read asks a quorum, and no clock matters", apply: applyReadMode},
	{key: "commit", def: string(host.CommitAuto), example: "MODE", help: "how transactions over several partitions commit whose anchor is led here: two-phase; parallel, in one consensus round instead of two; or auto, in parallel if this node leads all of the partitions; may differ between nodes", apply: applyCommit},
	{key: "loops", def: strconv.Itoa(host.LoopsDefault), example: "N", help: "event loops, which share the partitions out among them: 1 to 64, no more than the machine has CPUs to spare; may differ between nodes and between starts", apply: applyLoops},
	{key: "leaders", def: "gather", example: "MODE", help: "gather: partitions that are written to are led where timestamps come quickly, while CPUs are to spare there; or spread: each node leads as many. That of the core's leader counts", apply: applyLeaders},
	{key: "certs", example: "DIR", help: "the node's certificates, as kvd cert node makes them: connections are encrypted, and users are checked", apply: applyCerts},
	flag("insecure", "take plain connections, which may do everything: beyond the loopback interface, or beside encrypted ones while a cluster moves to certificates", func(c *config) *bool { return &c.host.Network.Insecure }),
	text("log-format", "text", "FORMAT", "text or json", func(c *config) *string { return &c.logFormat }),
	text("log-level", "info", "LEVEL", "trace, debug, info, warn or error", func(c *config) *string { return &c.logLevel }),
	flag("dev", "gRPC reflection, for tools that explore", func(c *config) *bool { return &c.dev }),
	number("requests-max", host.RequestsMaxDefault, "requests without an answer that the node takes on", func(c *config, n int64) { c.host.Limits.RequestsMax = int(n) }),
	size("request-bytes-max", host.RequestBytesMaxDefault, "bytes of the writes among them", func(c *config, n int64) { c.host.Limits.RequestBytesMax = n }),
	sizeOrOff("partition-size", core.PartitionBytesDefault, "size above which a partition is split, 64KiB or more; off: partitions split only by hand. That of the core's leader counts", func(c *config, n int64) { c.host.Timing.Core.PartitionBytes = n }),
	sizeOrOff("snapshot-bytes-per-second", host.SnapshotBytesPerSecondDefault, "rate at which replicas are copied to other nodes; off: no limit", func(c *config, n int64) { c.host.Limits.SnapshotBytesPerSecond = n }),
	size("cache-bytes", 256<<20, "cache of the engine: a quarter for newest versions, an eighth for short scans, the rest for blocks", func(c *config, n int64) { c.host.Storage.CacheBytes = n }),
	size("memtable-bytes", 64<<20, "what the engine keeps in memory before it writes a table", func(c *config, n int64) { c.host.Storage.MemTableBytes = n }),
	size("entry-cache-bytes", host.EntryCacheBytesDefault, "cache of the newest log entries", func(c *config, n int64) { c.host.Storage.EntryCacheBytes = n }),
	size("log-keep-bytes", host.LogKeepBytesDefault, "log that may stand before the engine is flushed for it", func(c *config, n int64) { c.host.Storage.LogKeepBytes = n }),
	size("log-segment-bytes", 64<<20, "size of a segment of the log", func(c *config, n int64) { c.host.Storage.LogSegmentBytes = n }),
	size("reserve-bytes", host.ReserveBytesDefault, "file that is given up when the disk is full", func(c *config, n int64) { c.host.Storage.ReserveBytes = n }),
	sizeOrOff("headroom-bytes", 0, "free space on the disk below which writes that add data are refused; 0: by the sizes of the disk, log segments and memtables; off: none", func(c *config, n int64) { c.host.Storage.HeadroomBytes = n }),
	duration("support-duration", "", "how long nodes promise each other support: a constant of the cluster, set at its first start", func(c *config, d time.Duration) { c.host.Timing.Support = d }),
	duration("drain-timeout", "10s", "how long a stop waits for leaderships to move away, and then again for calls in flight", func(c *config, d time.Duration) { c.host.Timing.Drain = d }),
	duration("slow-request", "100ms", "from how long on a request is logged, and kept for kvcli slow", func(c *config, d time.Duration) { c.host.Timing.SlowRequest = d }),
	duration("dead-after", "5m", "how long a node may be silent before its replicas are replaced", func(c *config, d time.Duration) { c.host.Timing.Core.DeadAfter = d }),
	duration("retention", "1h", "how long old versions of keyspaces are kept that do not say how long: 10m or more", func(c *config, d time.Duration) { c.host.Retention = d }),
	duration("hold-max", "24h", "how long an open snapshot keeps what it reads from being collected; that of the core's leader counts", func(c *config, d time.Duration) { c.host.Timing.Core.HoldMax = d }),
	number("gc-percent", gcPercentDefault, "how much the heap, without the blocks and memtables of the engine, may grow between two collections, as GOGC", func(c *config, n int64) { c.gcPercent = int(min(n, math.MaxInt32)) }),
	size(memoryLimit, 0, "soft limit of all memory that the process takes, its caches included; of the system's page cache it says nothing. The memory budget for requests, and caches that are not set, follow it. If it is not given, the limit of the cgroup applies. 0 = none", func(c *config, n int64) { c.memoryLimit = n }),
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
			if part = strings.TrimSpace(part); part != "" {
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
			return invalidValue(key, v, "it is true or false")
		}
		*field(c) = b
		return nil
	}}
}

func number(key string, def int64, help string, set func(*config, int64)) setting {
	return setting{key: key, def: strconv.FormatInt(def, 10), example: "N", help: help, apply: func(c *config, v string) error {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < 0 {
			return invalidValue(key, v, "it is a positive number")
		}
		set(c, n)
		return nil
	}}
}

func size(key string, def int64, help string, set func(*config, int64)) setting {
	return setting{key: key, def: kv.FormatBytes(def), example: "BYTES", help: help, apply: func(c *config, v string) error {
		n, err := kv.ParseBytes(v)
		if err != nil {
			return invalidValue(key, v, "it is a number of bytes, or one with KiB, MiB, GiB, like 64MiB")
		}
		set(c, n)
		return nil
	}}
}

// sizeOrOff returns a size setting that also accepts "off", which sets host.Off.
func sizeOrOff(key string, def int64, help string, set func(*config, int64)) setting {
	s := size(key, def, help, set)
	bytes := s.apply
	s.apply = func(c *config, v string) error {
		if v == "off" {
			set(c, host.Off)
		} else if err := bytes(c, v); err != nil {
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
		d, err := time.ParseDuration(v)
		if err != nil || d <= 0 {
			return invalidValue(key, v, "it is a duration, like 600ms or 5m")
		}
		set(c, d)
		return nil
	}}
}

func applyJoin(c *config, v string) error {
	c.host.Join = nil
	for a := range strings.SplitSeq(v, ",") {
		if a = strings.TrimSpace(a); a != "" {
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
		return invalidValue("leaders", v, "it is gather or spread")
	}
	c.host.Timing.Core.Spread = v == "spread"
	return nil
}

func applyLoops(c *config, v string) error {
	n, err := strconv.Atoi(v)
	if err != nil || n < 1 || n > kv.LoopsMax {
		return invalidValue("loops", v, fmt.Sprintf("it is a number from 1 to %d", kv.LoopsMax))
	}
	c.host.Loops = n
	return nil
}

func invalidValue(key, value, is string) error {
	return kv.Errorf(kv.Invalid, "%s %q: %s", key, value, is)
}
