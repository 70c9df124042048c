package routing

import (
	"bytes"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Feed merges the changes of several partitions into whole transactions, in commit order. It keeps
// a FeedPlace for each partition, with the buffered changes and the resolved timestamp (the mark)
// up to which they are complete. Changes at or below the lowest resolved timestamp are delivered.
//
// Invariants:
//   - More changes are requested for a span only after all its buffered changes were delivered, so
//     a feed buffers at most one page per partition.
//   - Every change is delivered exactly once, even if responses are lost or delayed.
type Feed struct {
	places   []*FeedPlace // sorted by span
	previous bool
	bytes    int // maximum page size
}

// FeedPlace is a feed's state for a span of keys that is believed to lie in one partition.
type FeedPlace struct {
	Span    kv.Span
	mark    kv.Timestamp
	changes []kv.Changed // buffered, not yet delivered
	page    int          // page size in bytes of the next long poll
}

// Mark returns the span's resolved timestamp, up to which all its changes have been received.
func (p *FeedPlace) Mark() kv.Timestamp { return p.mark }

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
		f.places = append(f.places, &FeedPlace{Span: s, mark: after, page: f.bytes})
	}
	return f
}

// Places returns the state of all spans. The caller must not modify it.
func (f *Feed) Places() []*FeedPlace { return f.places }

// Op returns the request for the changes of p up to a timestamp. If upTo is 0, the request returns
// the available changes, or waits for the next ones.
func (f *Feed) Op(p *FeedPlace, upTo kv.Timestamp) Op {
	feed, bytes := &kv.Feed{After: p.mark, Previous: f.previous}, f.bytes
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
func (f *Feed) Answered(p *FeedPlace, sent *kv.Scan, a *kv.Response) {
	i := slices.Index(f.places, p)
	// A long poll and a query up to a timestamp can be in flight for the same span, and Join may
	// have replaced the span. A late response must not move the mark back.
	if i < 0 || !bytes.Equal(sent.Span.Start, p.Span.Start) || a.Timestamp <= p.mark {
		return
	}
	// The request was clamped to one partition. The response says nothing about the remaining keys,
	// so they become a span of their own at the old mark.
	if rest := (kv.Span{Start: sent.Span.End, End: p.Span.End}); !bytes.Equal(sent.Span.End, p.Span.End) {
		if len(p.changes) > 0 || len(rest.Start) == 0 || len(rest.End) != 0 && bytes.Compare(rest.Start, rest.End) > 0 {
			return // the span was divided after this request was sent
		}
		f.places = slices.Insert(f.places, i+1, &FeedPlace{Span: rest, mark: p.mark, page: f.bytes})
		p.Span.End = sent.Span.End
	}
	known := 0
	for known < len(a.Changes) && a.Changes[known].Version <= p.mark {
		known++
	}
	p.changes = append(p.changes, a.Changes[known:]...)
	p.mark = a.Timestamp
	size := 0
	for i := range a.Changes {
		size += len(a.Changes[i].Key) + len(a.Changes[i].Value)
	}
	p.page = min(max(feedPageGrowth*size, feedWaitBytesMin), f.bytes)
}

// Join replaces neighboring spans that m places in one partition by a single span, and reports whether
// there were any. The feed of a queue would otherwise keep polling for every partition that it has seen.
// Spans without buffered changes have none above the feed's mark, so the lower mark repeats nothing.
func (f *Feed) Join(m *Map) bool {
	var kept []*FeedPlace
	for _, p := range f.places {
		n := len(kept) - 1
		if n >= 0 && len(kept[n].changes)+len(p.changes) == 0 && bytes.Equal(kept[n].Span.End, p.Span.Start) {
			both := kv.Span{Start: kept[n].Span.Start, End: p.Span.End}
			if at, ok := m.Find(both.Start, false); ok && at.Descriptor.Span.ContainsSpan(both) {
				kept[n] = &FeedPlace{Span: both, mark: min(kept[n].mark, p.mark), page: f.bytes}
				continue
			}
		}
		kept = append(kept, p)
	}
	joined := len(kept) < len(f.places)
	f.places = kept
	return joined
}

// Mark returns the feed's resolved timestamp, which is the lowest of all its spans.
func (f *Feed) Mark() kv.Timestamp {
	lowest := f.places[0].mark
	for _, p := range f.places[1:] {
		lowest = min(lowest, p.mark)
	}
	return lowest
}

// Next returns the writes of the next transaction, sorted by key. It returns nil if more responses
// are needed first.
func (f *Feed) Next() []kv.Changed {
	mark, at := f.Mark(), kv.Timestamp(0)
	for _, p := range f.places {
		if len(p.changes) > 0 && (at == 0 || p.changes[0].Version < at) {
			at = p.changes[0].Version
		}
	}
	// Above the lowest mark, some partition may still report an earlier transaction, or its share
	// of this one.
	if at == 0 || at > mark {
		return nil
	}
	var all []kv.Changed
	for _, p := range f.places {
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
func (f *Feed) Behind() (places []*FeedPlace, upTo kv.Timestamp) {
	for _, p := range f.places {
		if n := len(p.changes); n > 0 {
			upTo = max(upTo, p.changes[n-1].Version)
		}
	}
	for _, p := range f.places {
		if len(p.changes) == 0 && p.mark < upTo {
			places = append(places, p)
		}
	}
	return places, upTo
}

// Waiting returns the spans without buffered changes, which may be polled for more.
func (f *Feed) Waiting() (places []*FeedPlace) {
	for _, p := range f.places {
		if len(p.changes) == 0 {
			places = append(places, p)
		}
	}
	return places
}
