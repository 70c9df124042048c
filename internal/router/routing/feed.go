package routing

import (
	"bytes"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Feed merges the changes of several partitions into whole transactions, in commit order. It keeps
// a FeedSpan for each partition, with the buffered changes and the resolved timestamp up to which
// they are complete. Changes at or below the lowest resolved timestamp are delivered.
//
// Invariants:
//   - More changes are requested for a span only after all its buffered changes were delivered, so
//     a feed buffers at most one page per partition.
//   - Every change is delivered exactly once, even if responses are lost or delayed.
type Feed struct {
	spans    []*FeedSpan // sorted by span
	previous bool
	bytes    int // maximum page size
}

// FeedSpan is a feed's state for a span of keys that is believed to lie in one partition.
type FeedSpan struct {
	Span     kv.Span
	resolved kv.Timestamp
	changes  []kv.Changed // buffered, not yet delivered
	page     int          // page size in bytes of the next long poll
}

// Resolved returns the span's resolved timestamp, up to which all its changes have been received.
func (p *FeedSpan) Resolved() kv.Timestamp { return p.resolved }

// The pages of a feed add up to at most feedBytesMax, unless there are so many partitions that the
// minimum page size applies.
const (
	feedBytesMax     = 16 << 20
	feedPageBytesMin = 16 << 10
	feedPageBytesMax = kv.ScanPageBytesMax
	// A node reserves memory for a whole page while a long poll waits. To allow many long polls,
	// the page is small for quiet spans, and grows to feedPageGrowth times the size of the last
	// response.
	feedWaitBytesMin = 64 << 10
	feedPageGrowth   = 4
)

// NewFeed returns a feed of the changes in spans after a timestamp. A span that turns out to cross
// partitions is divided when its first response arrives.
func NewFeed(spans []kv.Span, after kv.Timestamp, previous bool) *Feed {
	f := &Feed{previous: previous, bytes: min(max(feedBytesMax/max(len(spans), 1), feedPageBytesMin), feedPageBytesMax)}
	for _, s := range spans {
		f.spans = append(f.spans, &FeedSpan{Span: s, resolved: after, page: f.bytes})
	}
	return f
}

// Spans returns the state of all spans. The caller must not modify it.
func (f *Feed) Spans() []*FeedSpan { return f.spans }

// Op returns the request for the changes of p up to a timestamp. If upTo is 0, the request returns
// the available changes, or waits for the next ones.
func (f *Feed) Op(p *FeedSpan, upTo kv.Timestamp) Op {
	feed, bytes := &kv.Feed{After: p.resolved, Previous: f.previous}, f.bytes
	if upTo == 0 {
		feed.Wait = kv.FeedWaitMax
		bytes = p.page
	}
	return Op{
		Key:     p.Span.Start,
		Request: kv.Request{Scan: &kv.Scan{Span: p.Span, Timestamp: upTo, Bytes: bytes, Feed: feed}},
	}
}

// Answered merges the response to a request from Op. sent is the request as it was sent. Changes
// that were already received are ignored. The feed retains the response's slices.
func (f *Feed) Answered(p *FeedSpan, sent *kv.Scan, a *kv.Response) {
	i := slices.Index(f.spans, p)
	// A long poll and a query up to a timestamp can be in flight for the same span, and Join may
	// have replaced the span. A late response must not move the resolved timestamp back.
	if i < 0 || !bytes.Equal(sent.Span.Start, p.Span.Start) || a.Timestamp <= p.resolved {
		return
	}
	// The request was clamped to one partition. The response says nothing about the remaining keys,
	// so they become a span of their own at the old resolved timestamp.
	if rest := (kv.Span{Start: sent.Span.End, End: p.Span.End}); !bytes.Equal(sent.Span.End, p.Span.End) {
		if len(p.changes) > 0 || len(rest.Start) == 0 || len(rest.End) != 0 && bytes.Compare(rest.Start, rest.End) > 0 {
			return // the span was divided after this request was sent
		}
		f.spans = slices.Insert(f.spans, i+1, &FeedSpan{Span: rest, resolved: p.resolved, page: f.bytes})
		p.Span.End = sent.Span.End
	}
	known := 0
	for known < len(a.Changes) && a.Changes[known].Version <= p.resolved {
		known++
	}
	p.changes = append(p.changes, a.Changes[known:]...)
	p.resolved = a.Timestamp
	size := 0
	for i := range a.Changes {
		size += len(a.Changes[i].Key) + len(a.Changes[i].Value)
	}
	p.page = min(max(feedPageGrowth*size, feedWaitBytesMin), f.bytes)
}

// Join replaces neighboring spans that m places in one partition by a single span, and reports whether
// there were any. The feed of a queue would otherwise keep polling for every partition that it has seen.
// Spans without buffered changes have none above the feed's resolved timestamp, so the lower one
// repeats nothing.
func (f *Feed) Join(m *Map) bool {
	var kept []*FeedSpan
	for _, p := range f.spans {
		n := len(kept) - 1
		if n >= 0 && len(kept[n].changes)+len(p.changes) == 0 && bytes.Equal(kept[n].Span.End, p.Span.Start) {
			both := kv.Span{Start: kept[n].Span.Start, End: p.Span.End}
			if at, ok := m.Find(both.Start, false); ok && at.Descriptor.Span.ContainsSpan(both) {
				kept[n] = &FeedSpan{Span: both, resolved: min(kept[n].resolved, p.resolved), page: f.bytes}
				continue
			}
		}
		kept = append(kept, p)
	}
	joined := len(kept) < len(f.spans)
	f.spans = kept
	return joined
}

// Resolved returns the feed's resolved timestamp, which is the lowest of all its spans.
func (f *Feed) Resolved() kv.Timestamp {
	lowest := f.spans[0].resolved
	for _, p := range f.spans[1:] {
		lowest = min(lowest, p.resolved)
	}
	return lowest
}

// Ready reports whether Next has a transaction to return.
func (f *Feed) Ready() bool { return f.next() != 0 }

// next returns the timestamp of the next transaction, or 0 if more responses are needed first.
func (f *Feed) next() kv.Timestamp {
	resolved, at := f.Resolved(), kv.Timestamp(0)
	for _, p := range f.spans {
		if len(p.changes) > 0 && (at == 0 || p.changes[0].Version < at) {
			at = p.changes[0].Version
		}
	}
	// Above the lowest resolved timestamp, some partition may still report an earlier transaction,
	// or its share of this one.
	if at == 0 || at > resolved {
		return 0
	}
	return at
}

// Next returns the writes of the next transaction, sorted by key. It returns nil if more responses
// are needed first.
func (f *Feed) Next() []kv.Changed {
	at := f.next()
	if at == 0 {
		return nil
	}
	var all []kv.Changed
	for _, p := range f.spans {
		n := 0
		for n < len(p.changes) && p.changes[n].Version == at {
			n++
		}
		all = append(all, p.changes[:n]...)
		clear(p.changes[:n]) // otherwise an idle feed would keep the values of its last page
		p.changes = p.changes[n:]
	}
	return all
}

// Behind returns the spans that delay the delivery of buffered changes, and the timestamp up to
// which they must be queried. It returns no spans if all changes have been delivered.
func (f *Feed) Behind() (spans []*FeedSpan, upTo kv.Timestamp) {
	for _, p := range f.spans {
		if n := len(p.changes); n > 0 {
			upTo = max(upTo, p.changes[n-1].Version)
		}
	}
	for _, p := range f.spans {
		if len(p.changes) == 0 && p.resolved < upTo {
			spans = append(spans, p)
		}
	}
	return spans, upTo
}

// Waiting returns the spans without buffered changes, which may be polled for more.
func (f *Feed) Waiting() (spans []*FeedSpan) {
	for _, p := range f.spans {
		if len(p.changes) == 0 {
			spans = append(spans, p)
		}
	}
	return spans
}
