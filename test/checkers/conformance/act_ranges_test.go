package conformance

import (
	"context"

	"github.com/kvd-db/kvd/proto/apipb"
)

// estimateSize measures a range that is too small to be sampled.
func (p *program) estimateSize() {
	// The length of a large value may include the header that is stored with it.
	const largeBytes, headerBytesMax = 2000, 64
	s := pick(p, p.spaces[:]...)
	c := p.someRange(s, call{Op: "estimate_size", Keyspace: s.name})
	r := p.do(p.via(everyInterface...), c, s.refusals(c, false)...)
	if r.Err != ok {
		return
	}
	var keys, bytes, slack int64
	for _, key := range s.keys {
		if v := s.cell(key, newest); v.exists && c.covers(key) {
			keys++
			bytes += int64(len(key) + len(v.value))
			if len(v.value) > largeBytes {
				slack += headerBytesMax
			}
		}
	}
	p.same("the number of keys", r.Number, keys)
	if r.Bytes < bytes || r.Bytes > bytes+slack {
		p.failf("the size is %d, but the model has %d", r.Bytes, bytes)
	}
}

// deleteInBatches deletes a range, which takes several commits only if the limits are shrunk.
func (p *program) deleteInBatches() {
	s, via := pick(p, p.spaces[:]...), p.via(everyInterface...)
	effect := p.someRangeDeletion(s)
	c := effect
	c.Op = "delete_in_batches"
	if stateless(via) && p.oneIn(2) {
		c.Idempotency = p.idempotencyKey()
	}
	c.Resend = python(via) && p.oneIn(2)
	left := s.read(effect, newest)
	r := p.do(via, c)
	p.same("the count", r.Number, len(left))
	var sizes []int64
	for len(left) > 0 {
		var batch []call
		stamp := p.lastWrite(s, left[0].Key).Version
		for ; len(left) > 0 && p.lastWrite(s, left[0].Key).Version == stamp; left = left[1:] {
			batch = append(batch, call{Op: "delete", Keyspace: s.name, Key: left[0].Key})
		}
		p.apply(stamp, batch...)
		sizes = append(sizes, int64(len(batch)))
	}
	if via == viaGo || stateless(via) {
		p.same("the batches", r.Batches, sizes)
	}
	p.apply(0, effect)
}

// ranges makes the calls of the service Ranges. It sends each batch that has an idempotency key twice.
func (d *apiDriver) ranges(ctx context.Context, c call) (r result, _ error) {
	ranges, keys := apipb.NewRangesClient(d.node(c)), rangeMessage(c)
	if c.Op == "estimate_size" {
		a, err := ranges.EstimateSize(ctx, &apipb.EstimateSizeRequest{
			Keyspace: unlessZero(c.Keyspace), Prefix: keys.Prefix, Start: keys.Start, End: keys.End,
		})
		return result{Number: a.GetKeys(), Bytes: a.GetBytes()}, err
	}
	q := &apipb.DeleteBatchRequest{
		Keyspace: unlessZero(c.Keyspace), Prefix: keys.Prefix, Start: keys.Start, End: keys.End,
		All: c.Prefix+c.Start+c.End == "", IdempotencyKey: unlessZero(c.Idempotency),
	}
	for {
		a, err := ranges.DeleteBatch(ctx, q)
		if err == nil && q.IdempotencyKey != nil {
			a, err = ranges.DeleteBatch(ctx, q)
			q.IdempotencyKey = new(*q.IdempotencyKey + "+")
		}
		if a.GetDeleted() > 0 {
			r.Number += a.Deleted
			r.Batches = append(r.Batches, a.Deleted)
		}
		if err != nil || a.NextStart == nil {
			return r, err
		}
		q.Start, q.All, q.KeyspaceId = a.NextStart, false, &a.KeyspaceId
	}
}
