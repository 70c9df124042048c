// Package kvotel makes OpenTelemetry spans of what a client of kvd does:
//
//	c, err := client.Open(ctx, target, client.WithHooks(kvotel.Hooks()))
//
// Spans are children of the span in the caller's context, and follow the semantic conventions for databases:
//
//	transaction shop          a call, with its keyspace (calls.go)
//	  attempt                 one run of the function of Update
//	    get shop
//	      kvd.read            one request to one node (requests.go)
//	        kvd.storage       where that node says the time went
//	    kvd.commit
//	      kvd.prepare         another partition of the commit
//	      kvd.consensus
//
// No span has a key or a value, unless [WithKeys] is given. It is a module of its own, so that OpenTelemetry is no
// dependency of the client.
package kvotel

import (
	"context"

	"go.opentelemetry.io/otel"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/kvd-db/kvd/client"
)

// ScopeName is the instrumentation scope of all spans.
const ScopeName = "github.com/kvd-db/kvd/client/kvotel"

// Option changes what Hooks does.
type Option func(*settings)

type settings struct {
	provider trace.TracerProvider
	keys     bool
}

// WithTracerProvider takes the place of the global provider.
func WithTracerProvider(p trace.TracerProvider) Option { return func(s *settings) { s.provider = p } }

// WithKeys records the key of each call as kvd.key, and the messages of errors, which may quote keys and values.
func WithKeys() Option { return func(s *settings) { s.keys = true } }

// Hooks are for [client.WithHooks]. Several clients can share them.
func Hooks(opts ...Option) client.Hooks {
	var s settings
	for _, o := range opts {
		o(&s)
	}
	if s.provider == nil {
		s.provider = otel.GetTracerProvider()
	}
	t := &tracer{Tracer: s.provider.Tracer(ScopeName, trace.WithSchemaURL(semconv.SchemaURL)), keys: s.keys}
	return client.Hooks{Call: t.call, TxStart: txStart, TxRetry: txRetry, TxEnd: txEnd, RPC: t.request, Traced: recording}
}

type tracer struct {
	trace.Tracer
	keys bool
}

// recording is false for what is not sampled: nodes are not asked where the time of that went.
func recording(ctx context.Context) bool { return trace.SpanFromContext(ctx).IsRecording() }
