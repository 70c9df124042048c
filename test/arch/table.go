// Package arch enforces the architecture: which package may import which, what deterministic
// packages may not do, and how large files, functions and types may be. A new import between
// packages requires a change to the table in this file, which makes it visible in review.
package arch

// floors lists the layer and allowed imports of each package. No package imports a higher layer.
var floors = []struct {
	floor         int
	pkg           string
	imports       []string
	deterministic bool // no goroutines, clocks, unseeded randomness or locks
}{
	{0, "kv/codec", nil, true},
	{0, "kv", []string{"kv/codec"}, true},
	{0, "invariant", nil, true},
	{0, "internal/poll", nil, false},
	{0, "internal/testenv", nil, false},
	{0, "proto", nil, false},
	{0, "proto/kvpb", nil, false},
	{0, "proto/apipb", nil, false},
	{0, "proto/peerpb", nil, false},
	{0, "proto/consolepb", []string{"proto/kvpb"}, false},
	{0, "proto/wire", []string{"kv", "kv/codec", "proto/kvpb"}, false},
	{0, "internal/backoff", nil, false},
	{0, "internal/cadence", nil, false},
	{0, "internal/cgroup", nil, false},
	{0, "internal/sizing", nil, true},
	{0, "internal/dial", nil, false},
	{0, "internal/doclink", nil, false},
	{0, "internal/private", nil, false},
	{0, "internal/redact", nil, false},
	{0, "internal/durable", nil, false},
	{0, "internal/asleep", nil, false},
	{0, "internal/release", nil, false},
	{0, "internal/units", nil, false},
	{0, "internal/verdict", nil, true},
	{0, "internal/hostname", nil, false},
	{0, "cmd/kvcli/internal/job", []string{"internal/backoff"}, false},
	{0, "internal/nodeonly", []string{"certs", "kv"}, false},
	{0, "internal/origin", []string{"kv"}, false},
	{0, "certs", []string{"internal/dial", "internal/durable", "kv"}, false},
	{0, "internal/passwords", []string{"internal/cgroup", "kv"}, false},
	{0, "internal/memory", []string{"kv"}, false},
	{0, "internal/hold", []string{"kv"}, false},
	{0, "internal/pieces", []string{"kv"}, false},
	{0, "internal/interleave", []string{"invariant"}, true},
	{0, "internal/overtake", []string{"kv"}, true},
	{0, "internal/precedence", []string{"kv"}, true},
	{0, "internal/witness", []string{"kv"}, true},
	{0, "internal/linkmap", []string{"kv"}, false},
	{0, "internal/route", []string{"kv"}, true},
	{0, "internal/pace", []string{"kv"}, false},
	{0, "internal/delay", []string{"kv"}, true},
	{1, "cmd/kvd/internal/etcdflags", []string{"certs", "internal/origin", "kv"}, false},
	{0, "internal/testdns", nil, false},
	{0, "internal/testpki", nil, false},
	{1, "certs/certstest", []string{"certs"}, false},
	{1, "internal/proof", []string{"kv", "proto/wire"}, false},
	{1, "internal/identity", []string{"internal/proof", "internal/dial", "kv", "proto/kvpb", "proto/peerpb", "proto/wire"}, false},
	{1, "internal/localpath", []string{"kv"}, false},
	{1, "internal/target", []string{"internal/identity", "kv"}, false},
	{1, "internal/relay", []string{"certs", "internal/identity", "kv", "proto/wire"}, false},
	{1, "access", []string{"internal/passwords", "internal/redact", "internal/proof", "certs", "kv", "proto/kvpb", "proto/peerpb", "proto/wire"}, false},
	{1, "wal", []string{"kv", "kv/codec", "invariant"}, false},
	{1, "mvcc", []string{"internal/private", "internal/cgroup", "internal/sizing", "internal/interleave", "kv", "kv/codec", "invariant"}, false},
	{2, "replication", []string{"internal/delay", "internal/overtake", "kv", "invariant", "wal"}, true},
	{2, "txn", []string{"kv", "invariant"}, true},
	{2, "placement", []string{"kv", "invariant"}, true},
	{2, "core", []string{"internal/delay", "kv", "invariant", "placement"}, true},
	{3, "client/session", []string{"internal/verdict", "kv", "invariant", "placement"}, true},
	{2, "partition/command", []string{"kv", "kv/codec", "mvcc"}, true},
	{2, "partition/lead", []string{"kv", "invariant", "txn", "partition/command"}, true},
	{2, "partition/limits", []string{"kv"}, true},
	{2, "partition/machine", []string{"kv", "invariant", "mvcc", "partition/command"}, true},
	{2, "partition/view", []string{"kv", "mvcc", "txn", "partition/command", "partition/lead", "partition/limits"}, true},
	{3, "partition", []string{"internal/precedence", "kv", "invariant", "mvcc", "txn", "partition/command", "partition/lead", "partition/limits", "partition/machine", "partition/view"}, true},
	{3, "revision", []string{"kv", "kv/codec", "invariant", "mvcc", "txn", "partition/command", "partition/lead", "partition/view"}, true},
	{3, "expiry/sweep", []string{"kv"}, true},
	{3, "internal/ttl/locator", []string{"kv"}, true},
	{1, "internal/peering", []string{"kv", "proto/peerpb"}, false},
	{3, "recovery", []string{"internal/witness", "kv", "invariant", "core"}, true},
	{4, "node", []string{"internal/overtake", "internal/delay", "kv", "kv/codec", "proto/wire", "invariant", "wal", "mvcc", "replication", "core", "placement", "partition", "partition/command", "partition/lead", "partition/limits", "partition/machine", "partition/view", "recovery", "revision", "txn"}, true},
	{4, "internal/lifecycle", []string{"internal/peering", "internal/witness", "kv", "node", "proto/peerpb"}, true},
	{4, "host/mux", []string{"internal/backoff", "certs"}, false},
	{4, "host/child", []string{"kv"}, false},
	{4, "internal/activity", []string{"kv"}, false},
	{4, "host/heat", []string{"kv"}, false},
	{4, "host/logging", []string{"kv"}, false},
	{5, "internal/capability", []string{"internal/proof", "internal/nodeonly", "certs", "internal/usage", "internal/admission", "internal/identity", "access", "kv"}, false},
	{5, "internal/audit", []string{"internal/private", "kv"}, false},
	{5, "internal/usage", []string{"access", "certs", "host/mux", "internal/audit", "internal/nodeonly", "kv"}, false},
	{5, "internal/admission", []string{"internal/pace", "internal/memory", "host/mux", "kv", "proto/wire"}, false},
	{5, "host/internal/datadir", []string{"internal/private", "internal/lifecycle", "internal/witness", "internal/durable", "kv", "wal", "node"}, false},
	{5, "host/internal/link", []string{"internal/lifecycle", "internal/peering", "internal/dial", "internal/route", "internal/cadence", "internal/backoff", "internal/witness", "internal/pace", "certs", "kv", "proto/peerpb", "node"}, false},
	{5, "host/internal/profiles", nil, false},
	{5, "host", []string{"internal/proof", "internal/redact", "internal/peering", "internal/lifecycle", "internal/route", "internal/dial", "internal/linkmap", "internal/usage", "internal/audit", "internal/sizing", "internal/cadence", "internal/nodeonly", "internal/cgroup", "internal/relay", "internal/backoff", "internal/capability", "internal/witness", "internal/identity", "internal/activity", "internal/pace", "internal/overtake", "internal/admission", "internal/memory", "internal/delay", "internal/durable", "internal/hostname", "access", "certs", "host/heat", "host/internal/datadir", "host/internal/link", "host/internal/profiles", "host/mux", "host/logging", "kv", "invariant", "proto", "proto/apipb", "proto/kvpb", "proto/peerpb", "proto/wire", "wal", "mvcc", "replication", "core", "partition", "partition/command", "partition/view", "node", "recovery", "revision"}, false},
	{5, "sim", []string{"internal/lifecycle", "internal/peering", "proto/peerpb", "recovery", "internal/route", "internal/witness", "internal/interleave", "internal/overtake", "internal/delay", "kv", "invariant", "wal", "mvcc", "replication", "core", "placement", "partition", "partition/command", "partition/machine", "partition/view", "txn", "node", "revision", "client/session", "expiry/sweep", "internal/ttl/locator", "sim/check", "sim/check/revised"}, false},
	{5, "sim/check", []string{"internal/precedence", "kv", "invariant"}, false},
	{5, "sim/check/revised", []string{"kv", "sim/check"}, false},
	{6, "client/router", []string{"internal/proof", "internal/verdict", "internal/dial", "internal/backoff", "internal/relay", "internal/identity", "internal/nodeonly", "internal/memory", "certs", "kv", "invariant", "proto/kvpb", "proto/wire", "client/session"}, false},
	{6, "client", []string{"internal/proof", "internal/identity", "internal/asleep", "internal/ttl/locator", "internal/linkmap", "internal/target", "internal/nodeonly", "certs", "kv", "kv/codec", "proto/kvpb", "proto/wire", "client/session", "client/router"}, false},
	{6, "server/internal/api", []string{"internal/proof", "internal/verdict", "internal/precedence", "internal/usage", "internal/capability", "internal/identity", "internal/nodeonly", "internal/admission", "internal/memory", "access", "certs", "client", "client/router", "kv", "kv/codec", "proto/apipb", "proto/kvpb", "proto/wire"}, false},
	{6, "server/internal/httpapi", []string{"internal/usage", "internal/identity", "internal/admission", "server/internal/api", "internal/hostname", "internal/memory", "internal/origin", "internal/units", "access", "certs", "client", "host/mux", "kv", "proto/apipb", "proto/kvpb", "proto/wire"}, false},
	{6, "server", []string{"internal/proof", "internal/verdict", "internal/usage", "internal/cadence", "internal/capability", "internal/identity", "client", "server/internal/api", "server/internal/httpapi", "internal/ttl/lifetime", "internal/pace", "internal/admission", "internal/memory", "access", "certs", "host/mux", "host/logging", "kv", "proto/kvpb", "proto/peerpb", "proto/wire", "client/session", "client/router"}, false},
	{6, "expiry", []string{"internal/cadence", "kv", "client/router", "client/session", "expiry/sweep", "internal/ttl/lifetime", "internal/ttl/locator"}, false},
	{6, "internal/ttl/lifetime", []string{"kv", "client/router", "client/session", "internal/ttl/locator"}, false},
	{6, "console", []string{"internal/redact", "internal/usage", "internal/nodeonly", "internal/linkmap", "internal/activity", "client", "client/router", "internal/hostname", "access", "certs", "host/heat", "kv", "proto/consolepb", "proto/kvpb", "proto/wire"}, false},
	{0, "etcdfile", []string{"kv"}, false},
	{0, "internal/etcdimport", []string{"etcdfile", "kv"}, false},
	{0, "etcdapi/recipespb", nil, false},
	{6, "etcdapi", []string{"internal/passwords", "internal/cgroup", "internal/usage", "internal/backoff", "internal/pace", "internal/admission", "internal/hold", "internal/pieces", "internal/hostname", "internal/memory", "internal/origin", "access", "certs", "etcdapi/recipespb", "etcdfile", "host/mux", "kv", "invariant", "proto/wire"}, false}, // optional: only cmd/kvd/internal/etcdport imports it
	{6, "cmd/kvd/internal/etcdport", []string{"internal/dial", "certs", "host/logging", "host/mux", "client/router", "etcdapi", "host", "kv", "server"}, false},                                                                                                                                                                                           // optional: only cmd/kvd/etcd.go imports it
	{6, "cmd/kvd/internal/etcdmove", []string{"internal/dial", "client/router", "etcdfile", "internal/durable", "internal/etcdimport", "kv"}, false},
	{6, "internal/assembly", []string{"certs", "client/router", "expiry", "host", "host/logging", "host/mux", "kv", "server"}, false},
	{7, "embedded", []string{"internal/sizing", "certs", "client", "host", "internal/assembly", "internal/nodeonly", "internal/target", "internal/units", "kv"}, false},
	{7, "client/tuple", []string{"client", "kv"}, false},
	{7, "client/kvtest", []string{"access", "certs", "certs/certstest", "client", "client/router", "host", "internal/assembly", "kv", "server"}, false},
	{7, "internal/orders", []string{"kv", "client"}, false},
	{7, "bench", []string{"internal/orders", "kv", "client", "bench/machine", "bench/ycsb", "sim/check"}, false},
	{7, "bench/lab", nil, false},
	{7, "bench/machine", nil, false},
	{7, "bench/ycsb", nil, false},
	{7, "packaging/pack", []string{"internal/doclink"}, false},
	// The other packages below cmd, examples and test are on floor 7, and may import any package.
}

// These size limits may only be lowered.
const (
	fileLinesMax     = 800 // hard limit for any file
	fileLinesGood    = 500 // at most largeFilesMax files may exceed this
	largeFilesMax    = 0
	functionLinesMax = 80
)

// styledTrees lists the directories whose product code style_test.go checks. It may only grow.
var styledTrees = []string{
	"client", "core", "etcdapi", "host", "mvcc", "node", "partition", "replication", "revision", "txn", "wal",
}

const (
	columnsMax      = 120 // a tab counts as four
	messageBytesMin = 60  // a literal of this length may make its line wider
)
