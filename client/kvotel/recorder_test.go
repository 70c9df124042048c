package kvotel_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvotel"
)

// recorder has the spans below that of a caller.
type recorder struct {
	*tracetest.SpanRecorder
	t     *testing.T
	ctx   context.Context // with the caller's span
	hooks client.Hooks
}

func record(t *testing.T, opts ...kvotel.Option) *recorder {
	r := &recorder{SpanRecorder: tracetest.NewSpanRecorder(), t: t}
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(r), sdk.WithSampler(sdk.ParentBased(sdk.AlwaysSample())))
	r.ctx, _ = provider.Tracer("test").Start(t.Context(), "caller")
	r.hooks = kvotel.Hooks(append(opts, kvotel.WithTracerProvider(provider))...)
	return r
}

func (r *recorder) children(parent trace.SpanContext) []sdk.ReadOnlySpan {
	return slices.DeleteFunc(r.Ended(), func(s sdk.ReadOnlySpan) bool { return !s.Parent().Equal(parent) })
}

// find follows names down from the caller's span. Of several spans with a name it takes the last.
func (r *recorder) find(path ...string) (found sdk.ReadOnlySpan) {
	r.t.Helper()
	parent := trace.SpanContextFromContext(r.ctx)
	for _, name := range path {
		named := slices.DeleteFunc(r.children(parent), func(s sdk.ReadOnlySpan) bool { return s.Name() != name })
		if len(named) == 0 {
			r.t.Fatalf("there is no %s in %q", name, path)
		}
		found = named[len(named)-1]
		parent = found.SpanContext()
	}
	return found
}

// calls is the tree of spans as "name !error (children)". It leaves out requests, whose number depends on elections.
func (r *recorder) calls(parent trace.SpanContext) string {
	var all []string
	for _, s := range r.children(parent) {
		text := strings.TrimSuffix(s.Name(), " shop")
		if s.Status().Code == codes.Error {
			text += " !" + value(s, "error.type")
		}
		if below := r.calls(s.SpanContext()); below != "" {
			text += " (" + below + ")"
		}
		if !strings.HasPrefix(text, "kvd.") {
			all = append(all, text)
		}
	}
	return strings.Join(all, ", ")
}

// expectCalls also insists that all spans have ended, and that none tells a secret.
func (r *recorder) expectCalls(want string) {
	r.t.Helper()
	if got := r.calls(trace.SpanContextFromContext(r.ctx)); got != want {
		r.t.Errorf("\n got %s\nwant %s", got, want)
	}
	for _, s := range r.Started()[1:] {
		text := fmt.Sprint(s.Name(), s.Attributes(), s.Status(), s.Events())
		if s.EndTime().IsZero() || strings.Contains(text, "secret") {
			r.t.Errorf("%s ends at %v", text, s.EndTime())
		}
	}
}

// expect takes attributes as KEY=VALUE.
func (r *recorder) expect(s sdk.ReadOnlySpan, attributes ...string) {
	r.t.Helper()
	for _, a := range attributes {
		if key, want, _ := strings.Cut(a, "="); value(s, key) != want {
			r.t.Errorf("%s: %s is %q, want %q", s.Name(), key, value(s, key), want)
		}
	}
}

func value(s sdk.ReadOnlySpan, key string) string {
	set := attribute.NewSet(s.Attributes()...)
	if v, ok := set.Value(attribute.Key(key)); ok {
		return fmt.Sprint(v.AsInterface())
	}
	return ""
}
