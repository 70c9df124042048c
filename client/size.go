package client

import "context"

// Size is the result of EstimateSize.
type Size struct {
	Keys int64
	// Bytes is the length of the keys and their current values, before compression and replication. A
	// value of 2 KiB or more may count a few dozen bytes too many.
	Bytes int64
	// Sampled is set if a part of the figures is extrapolated. Otherwise Keys is exact.
	Sampled bool
}

// EstimateSize returns about how many keys a range has, and how large they are. No key or value is
// transferred, and the caller needs read access to the range.
//
// A partition that holds at least about 50,000 keys and 32 MiB of the range extrapolates from the samples
// that it keeps. The standard error of Bytes is then at most 18%. Samples are picked by size, so Keys may
// omit keys that are much smaller than the others, such as those of an index. Any other partition counts
// its part, as Count does. So does one whose samples are out of date, for some seconds after a restart or
// a large deletion.
func (c *Client) EstimateSize(ctx context.Context, r Range) (_ Size, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "estimate_size", Keyspace: c.keyspace}, r.Start)
	defer call.end(&failure)
	q, err := c.scanQuery(ctx, r, nil)
	if err != nil {
		return Size{}, typed(err)
	}
	size, err := c.router.EstimateSize(ctx, q)
	followed := c.follow(ctx, &q, err)
	if followed {
		size, err = c.router.EstimateSize(ctx, q)
	}
	return Size(size), typed(err)
}
