package transfer

import (
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Options configures a transfer. A zero field selects its default.
type Options struct {
	Workers       int           // concurrent operations; default 32
	BytesInFlight int64         // key and value bytes in memory, plus one value per worker; default 64 MiB
	RetryFor      time.Duration // how long to retry one key; default 60 s
	OpTimeout     time.Duration // timeout per attempt; default 10 s
	// Repeats means that the source may repeat keys. The repeats are then counted, and Verify
	// reads the whole source before it reports a difference.
	Repeats  bool
	Skipped  func(key []byte, why string)
	Written  func(*Item)    // called concurrently for the items that Import has written; may be nil
	Progress func(Progress) // called twice a second; may be nil
	// Permanent, if set, spares Verify the lookup of a lifetime. It may return false when in doubt.
	Permanent func(key []byte, version kv.Timestamp) bool
}

// These are the limits and defaults of Options.
const (
	WorkersMax = 4096

	workersDefault       = 32
	bytesInFlightDefault = 64 << 20
	retryForDefault      = time.Minute
	opTimeoutDefault     = 10 * time.Second
	progressInterval     = 500 * time.Millisecond
)

func (o Options) withDefaults() Options {
	if o.Workers <= 0 {
		o.Workers = workersDefault
	}
	o.Workers = min(o.Workers, WorkersMax)
	if o.BytesInFlight <= 0 {
		o.BytesInFlight = bytesInFlightDefault
	}
	if o.RetryFor <= 0 {
		o.RetryFor = retryForDefault
	}
	if o.OpTimeout <= 0 {
		o.OpTimeout = opTimeoutDefault
	}
	if o.Skipped == nil {
		o.Skipped = func([]byte, string) {}
	}
	return o
}

// Progress describes how far a transfer has advanced.
type Progress struct {
	Keys, Bytes int64
	Elapsed     time.Duration
	SinceLast   time.Duration // time since the last success
}

// Summary holds the totals of a transfer. It is accurate even if the transfer failed.
type Summary struct {
	Keys       int64 // keys written, or verified as equal
	Bytes      int64 // total size of their values
	Skipped    int64
	Expired    int64 // included in Skipped
	Retries    int64 // attempts after the first
	Elapsed    time.Duration
	LongestGap time.Duration // longest time without a success
	Replaced   Repeats       // set with Options.Repeats
}

// meter counts successes and measures the gaps between them.
type meter struct {
	mu      sync.Mutex
	began   time.Time
	last    time.Time // time of the last success, initially began
	summary Summary
}

// start starts the clock at the first attempt. Later calls do nothing.
func (m *meter) start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.began.IsZero() {
		m.began = time.Now()
		m.last = m.began
	}
}

func (m *meter) success(n int) { m.successes(1, int64(n)) }

func (m *meter) successes(keys, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.summary.Keys += keys
	m.summary.Bytes += bytes
	m.gapUntil(time.Now())
}

func (m *meter) gapUntil(now time.Time) {
	m.summary.LongestGap = max(m.summary.LongestGap, now.Sub(m.last))
	m.last = now
}

func (m *meter) retry() {
	m.mu.Lock()
	m.summary.Retries++
	m.mu.Unlock()
}

func (m *meter) skip(expired bool) {
	m.mu.Lock()
	m.summary.Skipped++
	if expired {
		m.summary.Expired++
	}
	m.mu.Unlock()
}

// finish returns the summary. If the transfer failed, the time since the last success also counts
// as a gap.
func (m *meter) finish(failed bool) Summary {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.began.IsZero() {
		return m.summary
	}
	if failed {
		m.gapUntil(time.Now())
	}
	m.summary.Elapsed = m.last.Sub(m.began)
	return m.summary
}

func (m *meter) progress() Progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.began.IsZero() {
		return Progress{}
	}
	now := time.Now()
	return Progress{Keys: m.summary.Keys, Bytes: m.summary.Bytes, Elapsed: now.Sub(m.began), SinceLast: now.Sub(m.last)}
}

// budget limits the number and total size of the items in memory. An item larger than the whole
// budget is admitted when no other item is held.
type budget struct {
	mu       sync.Mutex
	cond     *sync.Cond
	max      int64
	used     int64
	itemsMax int
	items    int
}

func newBudget(bytesMax int64, itemsMax int) *budget {
	b := &budget{max: bytesMax, itemsMax: itemsMax}
	b.cond = sync.NewCond(&b.mu)
	return b
}

// take blocks until the budget has capacity for an item of n bytes, and reserves it.
func (b *budget) take(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.items > 0 && b.used+n > b.max || b.items >= b.itemsMax {
		b.cond.Wait()
	}
	b.used += n
	b.items++
}

func (b *budget) give(n int64) {
	b.mu.Lock()
	b.used -= n
	b.items--
	b.mu.Unlock()
	b.cond.Broadcast()
}
