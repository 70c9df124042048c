package kvotel

import (
	"context"
	"net"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// startEstimated marks a span whose duration was measured by a node. Nodes do not report start
// times, so the span's position within its parent is an estimate.
var startEstimated = attribute.Bool("kvd.start_estimated", true)

// request records the span of a finished request. It never starts a new trace, because lease
// renewals would flood the collector.
func (t *tracer) request(ctx context.Context, r client.RPCInfo) {
	if !recording(ctx) {
		return
	}
	kind := trace.SpanKindClient
	attributes := append(server(r.Node), attribute.Int64("kvd.partition", int64(r.Partition)))
	if r.Role == client.RoleParticipant {
		kind, attributes = trace.SpanKindInternal, append(attributes, startEstimated)
	}
	ctx, span := t.Start(ctx, "kvd."+r.Method, trace.WithTimestamp(r.Start), trace.WithSpanKind(kind),
		trace.WithAttributes(attributes...))
	if r.Err != nil && kv.KindOf(r.Err) != kv.Canceled { // a scan that stops early cancels its prefetched pages
		t.fail(span, r.Err)
	}
	if r.Told() {
		for _, p := range r.Participants {
			// In a parallel commit, the participant's span covers both its prepare and the wait for
			// its writes to become durable (Staged).
			p.Elapsed = min(p.Elapsed+p.Staged, r.Elapsed)
			t.request(ctx, p)
		}
	}
	t.parts(ctx, r)
	span.End(trace.WithTimestamp(r.Start.Add(r.Elapsed)))
}

// parts records a span for each wait that the node reported. The spans are laid end to end,
// backward from the response.
func (t *tracer) parts(ctx context.Context, r client.RPCInfo) {
	until := r.Elapsed
	for _, p := range []struct {
		name string
		took time.Duration
	}{
		{"kvd.consensus", r.Spent.Consensus},
		{"kvd.draw", r.Spent.Draw},
		{"kvd.storage", r.Spent.Storage},
		{"kvd.lock_wait", r.Spent.LockWait},
	} {
		// The node reports a resent commit's timing from its first send, so a wait can be longer
		// than this request took.
		took := min(p.took, r.Elapsed)
		if took <= 0 {
			continue
		}
		until = max(until-took, 0)
		_, span := t.Start(ctx, p.name, trace.WithTimestamp(r.Start.Add(until)), trace.WithAttributes(startEstimated))
		span.End(trace.WithTimestamp(r.Start.Add(until + took)))
	}
}

// server returns the attributes for a HOST:PORT address, or nil if the node is unknown.
func server(address string) []attribute.KeyValue {
	host, port, _ := net.SplitHostPort(address)
	number, err := strconv.Atoi(port)
	if err != nil {
		return nil
	}
	return []attribute.KeyValue{semconv.ServerAddress(host), semconv.ServerPort(number)}
}
