package host

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/kv"
)

// watchDenials counts the requests that their callers may not make, and tells the log of them now and then. It comes before anybody
// is served.
func (h *Host) watchDenials() {
	count := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "kvd_denied_total", Help: "Requests and calls that were refused because the caller is unknown or lacks a grant.",
	})
	h.AddMetrics(count)
	h.guard.OnDenied = func(err *kv.Error) {
		count.Inc()
		if n := h.net.refusals.due(refusalCause{reason: "denied"}, time.Now()); n > 0 {
			h.options.Log.Named("audit").Warn("requests are denied", "denied", n, "newest", err.What)
		}
	}
}

// Audit logs the gRPC call of a user, if it has changed the cluster or may have.
func (h *Host) Audit(ctx context.Context, user, call, request string, err *kv.Error) {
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
	h.options.Log.Named("audit").Info("admin call", "user", user, "from", from, "call", call, "request", request, "result", result)
}

// describeMessage is the fields of a message in one line. It shows nothing of tokens, and of bytes only the prefix of a grant:
// the others are users' keys.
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

// userActions name the numbers of a ChangeUserRequest.
var userActions = map[kv.UserAction]string{
	kv.UserAdd: "add", kv.UserDrop: "drop", kv.UserGrant: "grant", kv.UserRevoke: "revoke", kv.UserAddToken: "add-token", kv.UserRevokeToken: "revoke-token",
}
