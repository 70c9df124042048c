// Package arch enforces the architecture: which package may import which, what deterministic
// packages may not do, and how large files, functions and types may be.
package arch

// layers orders the subjects from the bottom up. A subject is a folder with all that it contains,
// and imports only itself and the subjects of lower layers. The small packages in internal/ that
// are not listed are helpers, which lie between the first two layers.
var layers = [][]string{
	{"proto", "internal/codec", "internal/invariant", "kv"},
	{"internal/wire", "internal/wal", "txn", "placement"},
	{"internal/core", "internal/transport", "replication"},
	{"internal/resource", "internal/recovery", "internal/advice"},
	{"mvcc", "internal/access", "internal/router", "internal/testkit"},
	{"internal/expiry"},
	{"partition", "client"},
	{"internal/revision", "internal/server", "internal/backup"},
	{"internal/node"},
	{"internal/lifecycle"},
	{"internal/host", "internal/sim"},
	{"internal/assembly", "internal/console", "internal/etcd", "internal/load"},
	{"embedded", "client/kvtest", "internal/cli", "internal/daemon"},
	{"cmd", "examples", "bench", "packaging", "test"},
}

// deterministic lists the packages without goroutines, clocks, unseeded randomness or locks.
var deterministic = []string{
	"kv", "txn", "placement", "replication",
	"partition", "partition/command", "partition/lead", "partition/limits", "partition/machine", "partition/view",
	"internal/codec", "internal/codec/keytext", "internal/codec/tuples",
	"internal/core", "internal/delay", "internal/expiry/index/locator",
	"internal/expiry/index/sweep", "internal/expiry/leases", "internal/failureorder",
	"internal/fairqueue", "internal/invariant", "internal/invariant/interleave", "internal/lifecycle",
	"internal/node", "internal/recovery", "internal/recovery/witness", "internal/resource/overload",
	"internal/resource/sizing", "internal/revision",
	"internal/router/routing", "internal/transport/route",
	"internal/spans",
}

// These size limits may only be lowered.
const (
	fileLinesMax     = 800 // hard limit for any file
	fileLinesGood    = 500 // at most largeFilesMax files may exceed this
	largeFilesMax    = 0
	functionLinesMax = 80
)

const (
	columnsMax      = 120 // a tab counts as four
	messageBytesMin = 60  // a literal of this length may make its line wider
)
