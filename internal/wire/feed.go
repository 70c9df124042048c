package wire

import (
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The flags of a scan with a kv.Feed.
const (
	feedPrevious = 1
	feedFollower = 2
	feedFlagsAll = feedPrevious | feedFollower
)

// The flags of a change.
const (
	feedChangeDeleted  = 1
	feedChangeID       = 2 // a 16-byte transaction ID follows
	feedChangePrevious = 4 // a version and a value follow
	// The following flags are set only for kv.ExpiryOptions.Lifetimes.
	feedChangeExpired      = 8
	feedChangeLife         = 16 // the change ends with its lifetime
	feedChangePreviousLife = 32 // and then with that of the previous row
	feedChangeFlagsAll     = feedChangePreviousLife<<1 - 1
)

func appendFeed(b []byte, q *kv.Scan) []byte {
	f := q.Feed
	b = append(b, flag(f.Previous, feedPrevious)|flag(q.Follower, feedFollower))
	b = appendTimestamp(b, f.After)
	b = appendTimestamp(b, q.Timestamp)
	b = binary.AppendUvarint(b, uint64(max(f.Wait, 0)/time.Millisecond))
	b = binary.AppendUvarint(b, uint64(max(q.Bytes, 0)))
	return appendSpan(b, q.Span)
}

func (op *Op) decodeFeed(r *reader) {
	flags := r.flags(feedFlagsAll)
	f := &kv.Feed{Previous: flags&feedPrevious != 0, After: r.timestamp()}
	q := &kv.Scan{Feed: f, Timestamp: r.timestamp()}
	q.Follower = flags&feedFollower != 0
	f.Wait = time.Duration(min(r.Uvarint(), uint64(kv.FeedWaitMax/time.Millisecond))) * time.Millisecond
	q.Bytes = int(min(r.Uvarint(), kv.ScanPageBytesMax))
	q.Span = r.span()
	q.ExpiryOptions = r.expiryOptions()
	op.Request.Scan = q
}

func appendFeedChanges(b []byte, all []kv.Changed, long *LongResponse) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for i := range all {
		c := &all[i]
		b = append(b,
			flag(c.Deleted, feedChangeDeleted)|flag(!c.ID.IsZero(), feedChangeID)|
				flag(c.Previous != nil, feedChangePrevious)|flag(c.Expired, feedChangeExpired)|
				flag(c.Life != nil, feedChangeLife)|
				flag(c.Previous != nil && c.Previous.Life != nil, feedChangePreviousLife))
		b = appendTimestamp(b, c.Version)
		b = kv.AppendBytes(b, c.Key)
		if !c.Deleted {
			b = long.appendValue(b, c.Value)
		}
		if !c.ID.IsZero() {
			b = append(b, c.ID[:]...)
		}
		if c.Previous != nil {
			b = long.appendValue(appendTimestamp(b, c.Previous.Version), c.Previous.Value)
		}
		b = appendRowLifetime(b, c.Life)
		if c.Previous != nil {
			b = appendRowLifetime(b, c.Previous.Life)
		}
	}
	return b
}

func decodeFeedChanges(r *reader) []kv.Changed {
	n := r.count()
	all := make([]kv.Changed, 0, n)
	for range n {
		flags := r.flags(feedChangeFlagsAll)
		c := kv.Changed{Deleted: flags&feedChangeDeleted != 0, Expired: flags&feedChangeExpired != 0}
		c.Version = r.timestamp()
		c.Key = r.Bytes()
		if !c.Deleted {
			c.Value = r.Bytes()
		}
		if flags&feedChangeID != 0 {
			c.ID = r.id()
		}
		if flags&feedChangePrevious != 0 {
			c.Previous = &kv.Row{Key: c.Key, Version: r.timestamp(), Value: r.Bytes()}
		}
		c.Life = r.rowLifetime(flags&feedChangeLife != 0)
		if c.Previous != nil {
			c.Previous.Life = r.rowLifetime(flags&feedChangePreviousLife != 0)
		} else if flags&feedChangePreviousLife != 0 {
			r.fail()
		}
		all = append(all, c)
	}
	return all
}
