// Package kvotel records the operations of a kvd client as OpenTelemetry spans:
//
//	c, err := client.Open(ctx, target, client.WithHooks(kvotel.Hooks()))
//
// The spans are children of the span in the caller's context, and follow the semantic conventions
// for databases:
//
//	transaction shop          a client call, with its keyspace (calls.go)
//	  attempt                 one run of the function passed to Update
//	    get shop
//	      kvd.read            one request to one node (requests.go)
//	        kvd.storage       timing reported by that node
//	    kvd.commit
//	      kvd.prepare         another partition of the commit
//	      kvd.consensus
//
// Spans contain no keys or values unless [WithKeys] is given. The package is a separate module, so
// that the client does not depend on OpenTelemetry.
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

// Option is an option for Hooks.
type Option func(*settings)

type settings struct {
	provider trace.TracerProvider
	keys     bool
}

// WithTracerProvider uses p instead of the global tracer provider.
func WithTracerProvider(p trace.TracerProvider) Option { return func(s *settings) { s.provider = p } }

// WithKeys records the key of each call as kvd.key. It also records error messages, which may quote
// keys and values.
func WithKeys() Option { return func(s *settings) { s.keys = true } }

// Hooks returns tracing hooks for [client.WithHooks]. Several clients can share them.
func Hooks(opts ...Option) client.Hooks {
	var s settings
	for _, o := range opts {
		o(&s)
	}
	if s.provider == nil {
		s.provider = otel.GetTracerProvider()
	}
	t := &tracer{Tracer: s.provider.Tracer(ScopeName, trace.WithSchemaURL(semconv.SchemaURL)), keys: s.keys}
	return client.Hooks{
		Call:    t.call,
		TxStart: txStart,
		TxRetry: txRetry,
		TxEnd:   txEnd,
		RPC:     t.request,
		Traced:  recording,
	}
}

type tracer struct {
	trace.Tracer
	keys bool
}

// recording reports whether the span in ctx is being recorded. Server-side timing is requested only
// then.
func recording(ctx context.Context) bool { return trace.SpanFromContext(ctx).IsRecording() }
