package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Options configure one partition. A zero limit or duration selects the default.
type Options struct {
	// RequestsMax is the maximum number of requests in flight, including requests that wait for
	// changes.
	RequestsMax int
	// CommitBytesMax bounds the total size of the keys and values of transactions that are admitted
	// but not yet applied. A larger transaction is admitted only when no other is in flight.
	CommitBytesMax int
	// RecentBytesMax bounds the keys and values of the recent changes that are kept in memory for
	// watchers.
	RecentBytesMax int
	// RangeKeysMax bounds the number of keys in ranges that the event loop processes for one
	// transaction. A transaction that needs more is evaluated off the event loop, while other
	// writes wait.
	RangeKeysMax int
	// WaitMax is the longest time that a request may wait in the partition.
	WaitMax time.Duration
	// ReceiptWindow is how long the outcomes of writes (receipts), and the versions needed to
	// rebuild their responses, are kept for senders that lost the response.
	ReceiptWindow time.Duration
	// Node is the ID of this node.
	Node kv.NodeID
	// TimeAll adds a latency breakdown to the response of every write.
	TimeAll bool
	// AwaitTime briefly delays transactions while the node has observed no timestamp (rule R20).
	AwaitTime bool
}

// Default values for Options.
const (
	RequestsMaxDefault    = 50_000
	CommitBytesMaxDefault = 256 << 20
	RecentBytesMaxDefault = 32 << 20
	RangeKeysMaxDefault   = 4096
	WaitMaxDefault        = 2 * kv.RequestTimeoutDefault
)

func (o *Options) setDefaults() {
	setDefault(&o.RequestsMax, RequestsMaxDefault)
	setDefault(&o.CommitBytesMax, CommitBytesMaxDefault)
	setDefault(&o.RecentBytesMax, RecentBytesMaxDefault)
	setDefault(&o.RangeKeysMax, RangeKeysMaxDefault)
	setDefault(&o.WaitMax, WaitMaxDefault)
	setDefault(&o.ReceiptWindow, kv.ReceiptWindow)
}

func setDefault[T int | time.Duration](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}
