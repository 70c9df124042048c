package kv

import "time"

// Feed turns a Scan into a request for changes: all versions in the scan's span that are newer than
// After and no newer than the scan's timestamp, in timestamp order. The writes of one transaction
// in the span are never split across responses.
type Feed struct {
	After    Timestamp
	Previous bool // include the previous row with each change
	// Wait applies to a scan without a timestamp. If there is no change yet, the leader waits up to
	// this long for one, and then responds with no changes.
	Wait time.Duration
}

// FeedWaitMax is the maximum Feed.Wait. Clients give up on responses that take much longer.
const FeedWaitMax = 2 * time.Second

// Changed is one change in a feed: a new version of a key.
type Changed struct {
	Row
	Deleted  bool // the change deleted the key
	Expired  bool // with ExpiryOptions.Lifetimes: it did so because the key's TTL or lease had ended
	ID       TxID // the transaction's ID, on the first key that it wrote; otherwise zero
	Previous *Row // the previous row if Feed.Previous was set; nil if the key was absent
}
