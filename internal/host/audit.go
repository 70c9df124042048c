package host

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/kv"
)

// watchDenials sets up the metric and the rate-limited log message for requests that access control
// denies. It must be called before any request is served.
func (h *Host) watchDenials() {
	count := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "kvd_denied_total",
		Help: "Requests and calls that were refused because the caller is unknown or lacks a grant.",
	})
	h.AddMetrics(count)
	h.guard.OnDenied = func(err *kv.Error) {
		count.Inc()
		n := h.net.refusals.due(refusalCause{reason: "denied"}, time.Now())
		if n > 0 {
			h.options.Log.Named("audit").Warn("requests denied", "denied", n, "newest", err.What)
		}
	}
}

// Audit writes a user's administrative call to the audit log, and to the node's log too if the call
// changed the cluster or may have.
func (h *Host) Audit(ctx context.Context, user, call, request string, err *kv.Error) {
	usage.FromContext(ctx).Record("admin", call+" "+request, err)
	result := "done"
	if err != nil {
		switch err.Kind {
		case kv.Ambiguous, kv.Timeout, kv.Canceled, kv.Closed, kv.Internal:
			result = "unknown"
		default:
			return
		}
	}
	from := ""
	if p, ok := grpcpeer.FromContext(ctx); ok {
		from = p.Addr.String()
	}
	h.options.Log.Named("audit").Info("admin call", "user", user, "from", from, "call", call, "request", request,
		"result", result)
}

// describeMessage formats the fields of a message as one line. It omits tokens, and it hides all
// bytes fields except the prefix of a grant, because they contain user keys.
func describeMessage(m protoreflect.Message) string {
	var words []string
	for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
		f := fields.Get(i)
		if !m.Has(f) || strings.HasPrefix(string(f.Name()), "token") {
			continue
		}
		text := "..."
		switch v := m.Get(f); {
		case f.IsList(), f.Message() != nil, f.Kind() == protoreflect.BytesKind && f.Name() != "prefix":
		case f.FullName() == "kvd.v1.ChangeUserRequest.action":
			text = userActions[kv.UserAction(v.Uint())]
		case f.FullName() == "kvd.v1.ChangeUserRequest.verb":
			text = kv.Verb(v.Uint()).String()
		case f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind:
			text = fmt.Sprintf("%.128q", v.Interface())
		default:
			text = v.String()
		}
		words = append(words, string(f.Name())+"="+text)
	}
	return strings.Join(words, " ")
}

// userActions maps the action codes of a ChangeUserRequest to their names.
var userActions = map[kv.UserAction]string{
	kv.UserAdd:         "add",
	kv.UserDrop:        "drop",
	kv.UserGrant:       "grant",
	kv.UserRevoke:      "revoke",
	kv.UserAddToken:    "add-token",
	kv.UserRevokeToken: "revoke-token",
}
