package kvotel

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// keyBytesMax is the maximum number of bytes of a key that a span records.
const keyBytesMax = 256

// call starts the span of a client call.
func (t *tracer) call(ctx context.Context, c client.CallInfo) (context.Context, func(error)) {
	if c.Within != nil {
		ctx = trace.ContextWithSpan(ctx, trace.SpanFromContext(c.Within))
	}
	var span trace.Span
	if c.Attempt > 0 {
		ctx, span = t.Start(ctx, c.Method, trace.WithAttributes(attribute.Int("kvd.attempt", c.Attempt)))
	} else {
		keyspace := printable(c.Keyspace)
		ctx, span = t.Start(ctx, c.Method+" "+keyspace, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
			semconv.DBSystemNameKey.String("kvd"), semconv.DBNamespace(keyspace), semconv.DBOperationName(c.Method),
		))
	}
	if c.Size > 1 {
		span.SetAttributes(semconv.DBOperationBatchSize(c.Size))
	}
	if t.keys && c.Key != "" {
		span.SetAttributes(attribute.String("kvd.key", printable(c.Key[:min(len(c.Key), keyBytesMax)])))
	}
	return ctx, func(err error) {
		if err != nil && !errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrRolledBack) {
			t.fail(span, err)
		}
		span.End()
	}
}

// txStart adds the transaction's tag to its span. Like txRetry and txEnd, it takes the span from
// the context.
func txStart(ctx context.Context, _ client.TxID, tag string) context.Context {
	if tag != "" {
		trace.SpanFromContext(ctx).SetAttributes(attribute.String("kvd.transaction.tag", printable(tag)))
	}
	return ctx
}

func txRetry(ctx context.Context, _ client.TxID, attempt int, err error, wait time.Duration) {
	trace.SpanFromContext(ctx).AddEvent("retry", trace.WithAttributes(
		attribute.Int("kvd.attempt", attempt), semconv.ErrorTypeKey.String(errorType(err)),
		attribute.Float64("kvd.wait_seconds", wait.Seconds()),
	))
}

func txEnd(ctx context.Context, c client.Commit, err error) {
	if !recording(ctx) {
		return
	}
	outcome := "aborted"
	if err == nil {
		outcome = "committed"
	} else if errors.Is(err, client.ErrAmbiguous) {
		outcome = "unknown"
	}
	trace.SpanFromContext(ctx).SetAttributes(
		attribute.Stringer("kvd.transaction.id", c.ID),
		attribute.String("kvd.transaction.outcome", outcome),
		attribute.Int("kvd.transaction.attempts", c.Stats.Attempts),
		attribute.Int("kvd.transaction.partitions", c.Stats.Partitions),
		attribute.Int("kvd.transaction.read_keys", c.Stats.ReadKeys),
		attribute.Int("kvd.transaction.written_keys", c.Stats.WrittenKeys),
	)
}

// fail marks a span as failed. The error message may quote a key, so only the error type is
// recorded unless WithKeys is set.
func (t *tracer) fail(span trace.Span, err error) {
	description := errorType(err)
	span.SetAttributes(semconv.ErrorTypeKey.String(description))
	if t.keys {
		description = strings.ToValidUTF8(err.Error(), "\uFFFD")
	}
	span.SetStatus(codes.Error, description)
}

// errorType returns a low-cardinality label for err: the kind of a kvd error, as in the nodes'
// metrics, or the Go type of an application error.
func errorType(err error) string {
	if e, ok := errors.AsType[*kv.Error](err); ok {
		return e.Kind.String()
	}
	switch {
	case reflect.TypeOf(err) == reflect.TypeOf(client.ErrTxDone): // a sentinel error
		return strings.TrimPrefix(err.Error(), "kv: ")
	case errors.Is(err, context.Canceled):
		return kv.Canceled.String()
	case errors.Is(err, context.DeadlineExceeded):
		return kv.Timeout.String()
	}
	return fmt.Sprintf("%T", err)
}

// printable escapes s like a Go string literal. An exporter drops a whole batch of spans if one
// string is not valid UTF-8.
func printable(s string) string {
	s = strconv.Quote(s)
	return s[1 : len(s)-1]
}
