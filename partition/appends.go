package partition

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/limits"
)

// An append is latched and locked under a placeholder, like any other write. This file orders it with the
// writers and validated readers of the key that it will create (rules W6 to W11).

// newestKeys yields the keys that a part writes or checks. It uses their newest versions, whatever its
// read timestamp is, so a check is ordered with appends as a write is.
func newestKeys(reads []kv.ReadMark, writes []kv.Write) iter.Seq[kv.Key] {
	return func(yield func(kv.Key) bool) {
		for i := range writes {
			if !yield(writes[i].Key) {
				return
			}
		}
		for _, m := range reads {
			if m.IsCheck() && !yield(m.Key) {
				return
			}
		}
	}
}

// awaitAppends delays a commit or Prepare that writes a key which an earlier append may still create, and
// reports whether it has taken over the request. The request has waited for the appends up to awaited.
//
// Appends that arrive later commit above the observed timestamp, so they cannot create such a key (rule W9).
func (l *leader) awaitAppends(id RequestID, req *kv.Request, awaited kv.Timestamp) bool {
	var reads []kv.ReadMark
	var writes []kv.Write
	switch {
	case req.Commit != nil:
		reads, writes = req.Commit.Reads, req.Commit.Writes
	case req.Prepare != nil:
		reads, writes = req.Prepare.Reads, req.Prepare.Writes
	}
	var tails kv.Tails
	var newest kv.Timestamp
	for key := range newestKeys(reads, writes) {
		if t := key.Stamp(); t > awaited && t <= l.sink.Observed() {
			tails.AddKey(key, 0)
			newest = max(newest, t)
		}
	}
	if tails == nil {
		return false
	}
	l.reads.await(&read{in: &l.reads, tails: tails.Within(l.desc.Span), at: newest, writer: req}, id)
	return true
}

// resumeWriter admits a request that awaitAppends has delayed.
func (l *leader) resumeWriter(id RequestID, req *kv.Request, awaited kv.Timestamp) {
	if l.mustPark(req) {
		l.park(id, req)
		return
	}
	l.admitAfter(id, req, awaited)
}

// declare builds the latches of a commit or Prepare. They include the tails from which a later append
// could create a key that it reads or writes (rule W10).
func (s *services) declare(x *intent) *kv.Error {
	d, q, observed := &x.declared, x.req, s.sink.Observed()
	for i := range q.Writes {
		key := q.Writes[i].Key
		if key.IsPlaceholder() && !s.desc.Span.ContainsSpan(key.AppendSpan(observed)) {
			return s.dividedAppend(key)
		}
	}
	for key := range newestKeys(q.Reads, q.Writes) {
		if t := key.Stamp(); t > observed {
			d.writeTails.AddKey(key, observed)
			d.nextStamp = min(cmp.Or(d.nextStamp, t), t)
		}
	}
	for _, m := range q.Reads {
		if !m.IsCheck() {
			d.readTails.AddKey(m.Key, q.Start)
		}
	}
	for _, span := range q.Spans {
		d.readTails.AddSpan(span, q.Start)
	}
	d.readTails = d.readTails.Within(s.desc.Span)
	d.writeTails = d.writeTails.Within(s.desc.Span)
	return x.declare(s.opts.EncodeAheadBytes)
}

// dividedAppend refuses an append whose key may belong to another partition.
func (s *services) dividedAppend(key kv.Key) *kv.Error {
	// After a split, this node may not have observed the timestamp of the boundary yet.
	if now := s.sink.Observed(); now == 0 || s.desc.Span.ContainsSpan(key.AppendSpan(now.Add(time.Minute))) {
		return kv.Errorf(kv.Unavailable, "partition %d begins after the newest timestamp that its leader knows", s.id).
			WithRemedy("; try again")
	}
	return limits.KeyError(kv.Invalid, key,
		"cannot append to this prefix, because partition %d is split off among its future keys", s.id).
		WithRemedy("; join the partitions with kvcli merge, or use another prefix")
}

// withTails returns the merged spans, and those of the tails, which the intent latches in shared mode.
func (d *declared) withTails(merged []kv.Span) []kv.Span {
	if d.readTails == nil && d.writeTails == nil {
		return merged
	}
	return spans.Merge(slices.Concat(merged, d.readTails.Spans(), d.writeTails.Spans()))
}

// meetsAppend reports whether a pending append may have created a key that a latched intent writes, and
// whose timestamp was in the future when the intent was declared. The client then sends the commit again,
// and awaitAppends delays that one.
func (in *intents) meetsAppend(x *intent) bool {
	return slices.ContainsFunc(x.declared.writeTails, func(t kv.Tail) bool {
		return in.table.NewerIn(t.Span, x.declared.nextStamp-1) != nil
	})
}

// tailsTouch reports whether a part may latch a tail in the span.
func tailsTouch(reads []kv.ReadMark, scanned []kv.Span, writes []kv.Write, s kv.Span) bool {
	var all kv.Tails
	for i := range writes {
		all.AddKey(writes[i].Key, 0)
	}
	for _, m := range reads {
		all.AddKey(m.Key, 0)
	}
	for _, span := range scanned {
		all.AddSpan(span, 0)
	}
	return slices.ContainsFunc(all.Spans(), s.Overlaps)
}
