package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// CommitMode selects the protocol with which a leader coordinates transactions over several
// partitions. Every leader can participate in both protocols, so nodes may use different modes.
type CommitMode uint8

// The commit modes. The protocols are specified in docs/design/transactions.md. In every mode, an
// anchor that takes add locks uses two-phase commit.
const (
	// Auto uses parallel commit if this node leads all participants when the commit begins, and
	// two-phase commit otherwise. A commit that only reads single keys elsewhere may need neither
	// (rule K3).
	Auto CommitMode = iota
	// TwoPhase prepares all participants and then writes the record (section H).
	TwoPhase
	// Parallel locks all parts in memory and then stages them concurrently (section P).
	Parallel
)

// Options holds the limits and settings of one partition. A zero field selects the default.
type Options struct {
	// WaitersPerKeyMax limits the number of commits that hold or wait for the latch on one key.
	WaitersPerKeyMax int
	// RequestsMax limits the number of pending requests and the number of in-flight timestamp
	// requests. Requests that other work depends on may exceed it (see Priority.Limit).
	RequestsMax int
	// CommitBytesMax limits the total size of the keys and values of commits that are admitted but
	// not applied. A commit that exceeds it is admitted only if it runs alone.
	CommitBytesMax int
	// EncodeAheadBytes is the size from which a commit's writes are encoded by a reader goroutine
	// instead of the event loop.
	EncodeAheadBytes int
	// DuplicatesMax limits the number of duplicates of one commit that wait for the same response.
	// Beyond it, the oldest fails as ambiguous and its sender must query the outcome.
	DuplicatesMax int
	// SeenIDsMax limits the number of transaction IDs kept for duplicate detection. Beyond it, IDs
	// are kept for less than SeenWindow (rule I6).
	SeenIDsMax int
	// PreparedMax limits the number of transactions anchored elsewhere that hold or wait for locks
	// here.
	PreparedMax int
	// SeenWindow is how long transaction IDs are kept for duplicate detection, measured back from
	// the newest observed timestamp (rule I6).
	SeenWindow time.Duration
	// WaitMax limits how long a request may wait in the partition.
	WaitMax time.Duration
	// Commit selects the protocol for transactions that are anchored in this partition.
	Commit CommitMode
	// Node is the ID of this node, for timing reports. If it is 0, the reports identify no node.
	Node kv.NodeID
	// TimeAll adds timing to the response of every request that had to wait, even if the client did
	// not request it.
	TimeAll bool
	// Expiries is shared with the other partitions of the event loop. By default, no key expires.
	Expiries *Expiries
}

// Default values of Options.
const (
	WaitersPerKeyMaxDefault = 10_000
	RequestsMaxDefault      = 50_000
	CommitBytesMaxDefault   = 256 << 20
	EncodeAheadBytesDefault = 1 << 20
	DuplicatesMaxDefault    = 8
	SeenIDsMaxDefault       = 1_000_000
	PreparedMaxDefault      = 50_000
	SeenWindowDefault       = 10 * time.Second
	WaitMaxDefault          = 2 * kv.RequestTimeoutDefault
)

func (o *Options) setDefaults() {
	setDefault(&o.WaitersPerKeyMax, WaitersPerKeyMaxDefault)
	setDefault(&o.RequestsMax, RequestsMaxDefault)
	setDefault(&o.CommitBytesMax, CommitBytesMaxDefault)
	setDefault(&o.EncodeAheadBytes, EncodeAheadBytesDefault)
	setDefault(&o.DuplicatesMax, DuplicatesMaxDefault)
	setDefault(&o.SeenIDsMax, SeenIDsMaxDefault)
	setDefault(&o.PreparedMax, PreparedMaxDefault)
	setDefault(&o.SeenWindow, SeenWindowDefault)
	setDefault(&o.WaitMax, WaitMaxDefault)
	if o.Expiries == nil {
		o.Expiries = &Expiries{}
	}
}

func setDefault[T int | time.Duration](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}
