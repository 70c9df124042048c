package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Options bound one partition. The zero value of a field means its default.
type Options struct {
	// RequestsMax bounds the requests that are not answered; watchers that wait for changes count.
	RequestsMax int
	// CommitBytesMax bounds the keys and values of the transactions that are admitted and not yet applied; one that is larger runs alone.
	CommitBytesMax int
	// RecentBytesMax bounds the newest changes that are kept in memory for those who ask for them.
	RecentBytesMax int
	// RangeKeysMax bounds the keys of ranges that the event loop handles for one transaction. One that
	// needs more is evaluated off the loop, while other writes wait.
	RangeKeysMax int
	// WaitMax is how long a request may wait for anything here.
	WaitMax time.Duration
	// ReceiptWindow is how long receipts, and the versions needed to rebuild responses, are kept.
	ReceiptWindow time.Duration
	// Node is which one this is.
	Node kv.NodeID
	// TimeAll: the answers to writes say where the time went.
	TimeAll bool
}

// Defaults of Options.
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
