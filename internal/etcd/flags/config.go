package flags

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Keyspace is the name of the keyspace that --listen-client-urls serves.
const Keyspace = "etcd"

// Config holds the validated settings of one member.
type Config struct {
	Name    string
	DataDir string
	WALDir  string // where etcd kept its log, if not in DataDir

	Cluster Cluster
	// Services lists the keyspaces to serve. The first is Keyspace.
	Services    []Service
	MetricsURLs []URL

	// ClientTLS and PeerTLS are nil unless a URL of that side uses TLS.
	ClientTLS, PeerTLS *certs.Files
	PeerDialTLS        *certs.Files // for members with https URLs, if PeerTLS is nil; may be nil too
	SelfSignedValidity time.Duration
	Auth               Auth
	HTTP               HTTP

	Compaction kv.AutoCompaction
	QuotaBytes int64 // 0 means no limit
	Limits     Limits
	Log        Log

	// Discovery is the refusal of a first start that would need discovery, or nil.
	Discovery error
	ServedV2  bool // --enable-v2

	// With DryRun, Parse lists the refused settings instead of failing, and other fields may be invalid.
	DryRun   bool
	Refusals []error

	// Ignored lists the given flags that have no effect. Warnings are other findings for the log.
	Ignored  []Ignored
	Warnings []string
}

// Ignored is a flag without effect.
type Ignored struct{ Flag, Reason string }

// Limits holds the limits and intervals of the client ports.
type Limits struct {
	TxnOpsMax, RequestBytesMax                            int
	KeepaliveInterval, KeepaliveTimeout, KeepaliveMinTime time.Duration
	ProgressInterval                                      time.Duration
}

// Log holds the settings of the log, with kvd's names for levels and formats.
type Log struct {
	Level, Format string
	Outputs       []string // "stderr", "stdout", or the path of a file
	Rotation      string   // the rotation settings as JSON; empty if files are not rotated
	SlowRequest   time.Duration
}

// Parse reads the settings from the arguments and the environment, or from the configuration file
// that these name.
func Parse(args, environ []string) (*Config, error) {
	v, err := load(args, environ)
	if err != nil {
		return nil, err
	}
	return v.config()
}

func (v *values) config() (*Config, error) {
	c := &Config{Name: v.text("name"), WALDir: v.text("wal-dir"), Ignored: v.withoutEffect()}
	c.DataDir = cmp.Or(v.text("data-dir"), c.Name+".etcd")
	c.Cluster = v.cluster(c.Name)
	c.Services = v.services()
	c.MetricsURLs = v.urls("listen-metrics-urls")
	c.Compaction = v.compaction()
	c.QuotaBytes = v.quota()
	c.Limits = v.limits()
	c.Log = v.log()
	v.security(c)
	c.Discovery = v.discovery()
	c.ServedV2 = v.enabled("enable-v2")
	c.DryRun = v.dryRun
	c.Refusals = v.refusals
	c.Warnings = v.warnings
	if v.err != nil && !c.DryRun {
		return nil, v.err
	}
	return c, nil
}

// withoutEffect returns the given flags that are ignored, and fails for one that is refused.
func (v *values) withoutEffect() (all []Ignored) {
	for _, name := range v.names() {
		switch d := definitions[name]; {
		case d.ignored != "":
			all = append(all, Ignored{name, d.ignored})
		case d.refused == "", v.text(name) == d.def, v.text(name) == "false", d.isBool && !v.boolean(name):
		default:
			v.fail("--%s is refused: %s", name, d.refused)
		}
	}
	return all
}

func (v *values) discovery() error {
	for name := range strings.FieldsSeq(discovery) {
		if v.text(name) != "" {
			return kv.Errorf(kv.Invalid, "--%s is refused at a first start: kvd does not discover its members; remove it, and list them in --initial-cluster", name)
		}
	}
	return nil
}

// revisionModePeriod is the interval at which etcd compacts in revision mode. Keeping that much
// history as well gives paged listings and resumed watches at least the time that etcd gives them.
const revisionModePeriod = 5 * time.Minute

func (v *values) compaction() (keep kv.AutoCompaction) {
	const name = "auto-compaction-retention"
	n, notNumber := strconv.ParseInt(v.text(name), 10, 64)
	switch mode := v.oneOf("auto-compaction-mode", "periodic", "revision"); {
	case n < 0:
		v.invalid(name, "must be a duration, or a whole number that is not negative")
	case mode == "revision" && notNumber != nil:
		// etcd takes the nanoseconds of a duration for revisions, and so never compacts.
		if v.duration(name) != 0 {
			v.warn("--%s %s is not a number of revisions, so nothing is compacted; use --auto-compaction-mode periodic", name, v.text(name))
		}
	case mode == "revision" && n > 0:
		keep = kv.AutoCompaction{Age: revisionModePeriod, Revisions: n}
	case notNumber != nil:
		keep.Age = v.duration(name)
	default:
		keep.Age = time.Duration(min(n, int64(math.MaxInt64/time.Hour))) * time.Hour
	}
	if age := min(max(keep.Age, time.Second), kv.RetentionMax); keep.Age != 0 && keep.Age != age {
		keep.Age = age
		v.replaced(name, age)
	}
	return keep
}

// quotaDefault is the quota that etcd has by default.
const quotaDefault = 2 << 30

func (v *values) quota() int64 {
	return max(0, cmp.Or(v.number("quota-backend-bytes", math.MinInt64, math.MaxInt64), quotaDefault))
}

func (v *values) limits() Limits {
	const (
		never       = 100 * 365 * 24 * time.Hour
		progressMin = 100 * time.Millisecond // as in etcd
	)
	l := Limits{
		TxnOpsMax: v.numberOrDefault("max-txn-ops", 1), RequestBytesMax: v.numberOrDefault("max-request-bytes", 1),
		KeepaliveInterval: v.duration("grpc-keepalive-interval"),
		KeepaliveTimeout:  v.duration("grpc-keepalive-timeout"),
		KeepaliveMinTime:  v.duration("grpc-keepalive-min-time"),
		ProgressInterval:  v.duration("watch-progress-notify-interval"),
	}
	if l.TxnOpsMax > kv.CommitKeysMax || l.RequestBytesMax > kv.CommitBytesMax {
		v.warn("--max-txn-ops and --max-request-bytes are lowered to at most %d and %d, which are kvd's limits", kv.CommitKeysMax, kv.CommitBytesMax)
	}
	if l.KeepaliveInterval == 0 || l.KeepaliveTimeout == 0 {
		l.KeepaliveInterval = never
	}
	if l.ProgressInterval != 0 {
		l.ProgressInterval = max(l.ProgressInterval, progressMin)
	}
	return l
}

func (v *values) log() Log {
	const slowDefault = 300 * time.Millisecond // etcd also takes 0 for its default
	l := Log{Format: "json", SlowRequest: cmp.Or(v.duration("warning-unary-request-duration"), slowDefault)}
	v.given["log-level"] = strings.Replace(strings.ToLower(v.text("log-level")), "warning", "warn", 1)
	v.given["log-outputs"] = cmp.Or(v.given["log-outputs"], v.given["log-output"])
	l.Level = v.oneOf("log-level", "debug", "info", "warn", "error", "dpanic", "panic", "fatal")
	switch {
	case v.enabled("debug"):
		l.Level = "debug"
	case l.Level != "debug" && l.Level != "info" && l.Level != "warn":
		l.Level = "error"
	}
	if format := v.oneOf("log-format", "json", "console"); v.oneOf("logger", "zap", "capnslog") == "capnslog" ||
		format == "console" {
		l.Format = "text"
	}
	for _, out := range v.list("log-outputs") {
		if out == "default" || out == "systemd/journal" { // systemd copies standard error to its journal
			out = "stderr"
		}
		l.Outputs = append(l.Outputs, strings.TrimPrefix(out, "file://"))
	}
	if v.boolean("enable-log-rotation") {
		l.Rotation = v.text("log-rotation-config-json")
	}
	return l
}
