// Package flags reads the settings of etcd 3.4 to 3.7 from a command line, from ETCD_*
// variables or from a YAML file, and says what they mean for kvd.
//
//	table.go     every flag, and whether kvd uses, ignores or refuses it
//	sources.go   the command line and the environment
//	file.go      the YAML file
//	values.go    typed access to the values
//	config.go    Config, the result
//	cluster.go   URLs and the initial cluster
//	security.go  TLS and authentication
//
// A flag is ignored only if kvd is at least as safe without it. The package opens no socket, and
// reads no file but the configuration file.
package flags

import (
	"fmt"
	"io"
	"strings"
)

// definition describes one flag.
type definition struct {
	name   string
	isBool bool
	def    string
	help   string // set if kvd uses the flag
	// ignored is the reason why the flag has no effect. refused is the reason why kvd does not start
	// with it, unless its value is empty, false or def.
	ignored, refused string
}

// used lists the flags that have an effect, in the order of the help.
var used = []definition{
	{name: "name", def: "default", help: "name of this member"},
	{name: "data-dir", help: "data directory, NAME.etcd by default; kvd keeps its store in the subdirectory kvd"},
	{name: "config-file", help: "YAML file that replaces all other flags and ETCD_* variables"},
	{
		name: "listen-client-urls", def: "http://localhost:2379",
		help: "http, https, unix or unixs URLs on which to serve clients",
	},
	{name: "listen-client-http-urls", help: "further URLs on which to serve clients"},
	{name: "advertise-client-urls", help: "client URLs in the member list"},
	{name: "listen-metrics-urls", help: "URLs on which to serve only metrics and health checks"},
	{name: "listen-keyspace-urls", help: "KEYSPACE=URL pairs on which to serve further keyspaces (kvd only)"},
	{name: "advertise-keyspace-urls", help: "KEYSPACE=URL pairs for the member lists of those keyspaces (kvd only)"},
	{name: "listen-peer-urls", def: "http://localhost:2380", help: "http or https URLs on which to serve other members and kvcli"},
	{name: "initial-advertise-peer-urls", help: "URLs at which other members reach this one"},
	{name: "initial-cluster", help: "NAME=URL pairs of all members"},
	{name: "initial-cluster-state", def: "new", help: "new, or existing to join a running cluster"},
	{name: "force-new-cluster", isBool: true, def: "false", help: "continue as the only member, without the writes that only the others have"},
	{
		name: "strict-reconfig-check", isBool: true, def: "true",
		help: "refuse the changes of members that etcd considers unsafe",
	},
	{name: "max-learners", def: "1", help: "maximum number of learners"},

	{name: "cert-file", help: "certificate for clients' connections"},
	{name: "key-file", help: "key of --cert-file"},
	{name: "trusted-ca-file", help: "CAs from which every client needs a certificate"},
	{name: "client-cert-auth", isBool: true, help: "take the common name of a client's certificate as its user"},
	{name: "client-crl-file", help: "list of revoked client certificates"},
	{name: "client-cert-allowed-cn", help: "common names of which a client's certificate needs one"},
	{name: "client-cert-allowed-hostname", help: "hosts for one of which a client's certificate must be valid"},
	{name: "auto-tls", isBool: true, help: "use a self-signed certificate for clients' connections"},
	{name: "peer-cert-file", help: "certificate for connections between members"},
	{name: "peer-key-file", help: "key of --peer-cert-file"},
	{name: "peer-client-cert-file", help: "separate certificate for connections to other members"},
	{name: "peer-client-key-file", help: "key of --peer-client-cert-file"},
	{name: "peer-trusted-ca-file", help: "CAs from which every member needs a certificate"},
	{name: "peer-client-cert-auth", isBool: true, help: "implied by --peer-trusted-ca-file"},
	{name: "peer-crl-file", help: "list of revoked member certificates"},
	{name: "peer-cert-allowed-cn", help: "common names of which a member's certificate needs one"},
	{name: "peer-cert-allowed-hostname", help: "hosts for one of which a member's certificate must be valid"},
	{name: "peer-skip-client-san-verification", isBool: true, help: "accept a member's certificate from an address that it does not name"},
	{name: "peer-auto-tls", isBool: true, help: "use a self-signed certificate between members"},
	{name: "self-signed-cert-validity", def: "1", help: "years for which a self-signed certificate is valid"},
	{name: "cipher-suites", help: "cipher suites of TLS 1.2"},
	{name: "tls-min-version", def: "TLS1.2", help: "TLS1.2 or TLS1.3"},
	{name: "tls-max-version", help: "TLS1.2 or TLS1.3"},
	{name: "cors", help: "web origins that may call the JSON gateway, or *"},
	{name: "host-whitelist", def: "*", help: "host names that HTTP requests without TLS may use"},
	{name: "enable-grpc-gateway", isBool: true, def: "true", help: "serve the JSON gateway"},
	{name: "auth-token", def: "simple", help: "simple, or jwt with its options"},
	{name: "auth-token-ttl", def: "300", help: "seconds for which a token is valid"},
	{name: "bcrypt-cost", def: "10", help: "cost of the hashes of new passwords"},

	{name: "auto-compaction-mode", def: "periodic", help: "periodic or revision"},
	{name: "auto-compaction-retention", def: "0", help: "history to keep: hours or a duration, or a number of revisions; 0 keeps all"},
	{name: "quota-backend-bytes", def: "0", help: "size limit of each keyspace; 0 means 2 GiB, and a negative number no limit"},
	{name: "max-txn-ops", def: "128", help: "maximum number of operations in a transaction"},
	{name: "max-request-bytes", def: "1572864", help: "maximum size of a request"},
	{name: "grpc-keepalive-min-time", def: "5s", help: "shortest interval at which a client may ping"},
	{name: "grpc-keepalive-interval", def: "2h", help: "interval at which idle clients are pinged; 0 disables pings"},
	{name: "grpc-keepalive-timeout", def: "20s", help: "time for which a ping may go unanswered; 0 disables pings"},
	{
		name: "watch-progress-notify-interval", def: "10m",
		help: "interval between progress notifications to idle watchers",
	},

	{name: "log-level", def: "info", help: "debug, info, warn, error, panic or fatal"},
	{name: "log-format", def: "json", help: "json or console"},
	{name: "log-outputs", def: "default", help: "stderr, stdout or files"},
	{name: "log-output", help: "the older name of --log-outputs"},
	{name: "enable-log-rotation", isBool: true, help: "rotate the log file"},
	{name: "log-rotation-config-json", def: "{}", help: "maxsize, maxage, maxbackups, localtime and compress, as JSON"},
	{name: "logger", def: "zap", help: "zap, or capnslog for --log-format console"},
	{name: "debug", isBool: true, help: "the same as --log-level debug"},
	{name: "warning-unary-request-duration", def: "300ms", help: "latency above which a request is logged"},
	{name: "version", isBool: true, help: "print the version and exit"},
}

// ignored lists the flags without effect, by reason. A name that ends in "?" takes no value.
var ignored = []struct{ reason, names string }{
	{"kvd has another storage engine", "snapshot-count snapshot-catchup-entries max-snapshots max-wals backend-batch-interval " +
		"backend-batch-limit backend-bbolt-freelist-type compaction-batch-limit compaction-sleep-interval memory-mlock? " +
		"bootstrap-defrag-threshold-megabytes txn-mode-write-with-shared-buffer? stop-grpc-service-on-defrag? warning-apply-duration"},
	{"kvd keeps its log in DATA-DIR/kvd/log, which may be a mount point", "wal-dir"},
	{"kvd always syncs its log", "unsafe-no-fsync?"},
	{"kvd adapts its timeouts to the delays that it observes", "heartbeat-interval election-timeout initial-election-tick-advance? " +
		"pre-vote? raft-read-timeout raft-write-timeout"},
	{"kvd verifies checksums whenever it reads its files, and compares replicas daily; KVD_COMPARE_INTERVAL sets another interval, or off", "initial-corrupt-check? " +
		"corrupt-check-time compact-hash-check-enabled? compact-hash-check-time"},
	{
		"kvd has its own rules for the remaining time of leases",
		"enable-lease-checkpoint? enable-lease-checkpoint-persist?",
	},
	{"kvd gives each new cluster a random ID", "initial-cluster-token"},
	{"kvd limits calls by their memory", "max-concurrent-streams"},
	{"kvd chooses its socket options itself", "socket-reuse-port? socket-reuse-address? set-member-localaddr?"},
	{"the gates select internals of etcd", "feature-gates"},
	{"kvd has its own cluster versions", "downgrade-check-time wait-cluster-ready-timeout next-cluster-version-compatible?"},
	{"kvd's gateway needs no certificate of its own", "client-cert-file client-key-file"},
	{"profiles are on kvd's admin port, which KVD_ADMIN_LISTEN opens", "enable-pprof?"},
	{"kvd has one level of metrics", "metrics"},
	{"kvd has one log level", "log-package-levels"},
	{"kvd's server exports no traces", "enable-distributed-tracing? distributed-tracing-address distributed-tracing-service-name " +
		"distributed-tracing-instance-id distributed-tracing-sampling-rate"},
	{"kvd uses no discovery", "discovery-fallback discovery-proxy discovery-srv-name discovery-dial-timeout discovery-request-timeout " +
		"discovery-keepalive-time discovery-keepalive-timeout discovery-insecure-transport? discovery-insecure-skip-tls-verify? " +
		"discovery-cert discovery-key discovery-cacert discovery-user discovery-password " + discovery},
	{"kvd has no version 2 API", "enable-v2? enable-v2v3 v2-deprecation proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout proxy-read-timeout"},
	{"etcd ignores it too", "cluster-active-size cluster-remove-delay cluster-sync-interval config force? max-result-buffer " +
		"max-retry-attempts peer-heartbeat-interval peer-election-timeout retry-interval snapshot? v? vv? test.coverprofile? test.outputdir?"},
}

// discovery lists the flags that turn discovery on. etcd reads them only at a member's first start.
const discovery = "discovery discovery-srv discovery-token discovery-endpoints"

// refused lists the flags with which kvd does not start.
var refused = []definition{
	{name: "proxy", def: "off", refused: "kvd would start a new cluster instead of a proxy; run etcd's grpc-proxy or gateway in front of kvd"},
}

// definitions holds all flags by name.
var definitions = func() map[string]definition {
	all := map[string]definition{}
	for _, d := range append(refused, used...) {
		all[d.name] = d
	}
	for _, group := range ignored {
		for name := range strings.FieldsSeq(group.names) {
			name, isBool := strings.CutSuffix(name, "?")
			all[name] = definition{name: name, isBool: isBool, ignored: group.reason}
		}
	}
	return all
}()

// experimental is the prefix that many flags had in the release that introduced them.
const experimental = "experimental-"

// lookUp returns the definition of a flag, which may have the experimental prefix.
func lookUp(name string) (definition, bool) {
	d, ok := definitions[strings.TrimPrefix(name, experimental)]
	return d, ok
}

// PrintHelp prints the flags that have an effect.
func PrintHelp(w io.Writer) {
	for _, d := range used {
		fmt.Fprintf(w, "  --%s\n      %s", d.name, d.help)
		if d.def != "" {
			fmt.Fprintf(w, " (default %s)", d.def)
		}
		fmt.Fprintln(w)
	}
}
