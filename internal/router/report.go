package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// watched reports whether a hook or a trace records the call's attempts.
func (c *ClientCall) watched() bool { return c.router.config.OnRPC != nil || c.Meter.traces() }

func (c *ClientCall) report(
	ctx context.Context, a routing.Action, address string, start time.Time, n int, err *kv.Error,
) {
	info := RPC{
		Method: method(a.Request), Node: address, Partition: a.Request.Partition,
		Start: start, Elapsed: time.Since(start), Bytes: n,
	}
	timing := c.reply.Response.Timing
	if err != nil {
		info.Err = err
		timing = err.Timing
	} else {
		info.Timestamp = c.reply.Response.Timestamp
	}
	if timing != nil {
		info.Spent = timing.Spent
	}
	if q := a.Request.Commit; q != nil && len(q.Parts) > 0 {
		info.Others = c.router.others(q.Parts, timing, err)
	}
	if c.router.config.OnRPC != nil {
		c.router.config.OnRPC(ctx, info)
	}
	if c.Meter.traces() {
		c.Meter.note(info)
	}
}

// others returns the address, timing and error of each participant of a commit, for hooks and
// traces. refused is the commit's error, if any.
func (r *Router) others(parts []kv.Part, timing *kv.Timing, refused *kv.Error) []RPCPart {
	all := make([]RPCPart, len(parts))
	for i := range parts {
		p := &parts[i]
		x := RPCPart{PartTiming: kv.PartTiming{Partition: p.Partition}, Bytes: partBytes(p)}
		if timing != nil && i < len(timing.Parts) && timing.Parts[i].Partition == p.Partition {
			x.PartTiming = timing.Parts[i]
		}
		x.Node = r.address(x.PartTiming.Node)
		if x.Node == "" {
			x.Node = r.leaderAddress(p.Partition)
		}
		switch {
		case refused == nil:
		case refused.Partition == p.Partition:
			x.Err = refused
		case timing != nil && !x.Answered():
			x.Err = kv.Errorf(kv.Canceled, "the commit ended before this participant responded")
		}
		all[i] = x
	}
	return all
}

// partBytes returns the total size of the keys and values in p.
func partBytes(p *kv.Part) (n int) {
	for i := range p.Reads {
		n += len(p.Reads[i].Key)
	}
	for _, s := range p.Spans {
		n += len(s.Start) + len(s.End)
	}
	for i := range p.Writes {
		n += len(p.Writes[i].Key) + len(p.Writes[i].Value)
	}
	return n
}

func method(q *kv.Request) string {
	switch {
	case q.IsTimestampRequest():
		return "draw"
	case q.Revisioned != nil:
		return revisionedMethod(q.Revisioned)
	}
	return q.Kind().String()
}
