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

// keyBytesMax is how much of a key is recorded.
const keyBytesMax = 256

// call begins the span of a call.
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

// txStart, like txRetry and txEnd, finds the span of a transaction or a single write in its context.
func txStart(ctx context.Context, _ client.TxID, tag string) context.Context {
	if tag != "" {
		trace.SpanFromContext(ctx).SetAttributes(attribute.String("kvd.transaction.tag", printable(tag)))
	}
	return ctx
}

func txRetry(ctx context.Context, _ client.TxID, attempt int, err error, wait time.Duration) {
	trace.SpanFromContext(ctx).AddEvent("retry", trace.WithAttributes(
		attribute.Int("kvd.attempt", attempt), semconv.ErrorTypeKey.String(errorType(err)), attribute.Float64("kvd.wait_seconds", wait.Seconds()),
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

// fail marks a span as failed. The error's message may quote a key, so by default its type stands in.
func (t *tracer) fail(span trace.Span, err error) {
	description := errorType(err)
	span.SetAttributes(semconv.ErrorTypeKey.String(description))
	if t.keys {
		description = strings.ToValidUTF8(err.Error(), "\uFFFD")
	}
	span.SetStatus(codes.Error, description)
}

// errorType has few values: the kind of an error of kvd, as in the nodes' metrics, or the Go type of the program's own.
func errorType(err error) string {
	if e, ok := errors.AsType[*kv.Error](err); ok {
		return e.Kind.String()
	}
	switch {
	case reflect.TypeOf(err) == reflect.TypeOf(client.ErrTxDone): // one of the constants
		return strings.TrimPrefix(err.Error(), "kv: ")
	case errors.Is(err, context.Canceled):
		return kv.Canceled.String()
	case errors.Is(err, context.DeadlineExceeded):
		return kv.Timeout.String()
	}
	return fmt.Sprintf("%T", err)
}

// printable escapes bytes as Go does. An exporter drops a whole batch of spans for one string that is not UTF-8.
func printable(s string) string {
	s = strconv.Quote(s)
	return s[1 : len(s)-1]
}
