package httpapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// respond sends the response of a unary method.
func (x *exchange) respond(ctx context.Context, m proto.Message) {
	size := proto.Size(m)
	defer x.server.port.Transfer(ctx, size)()
	_ = x.control.SetWriteDeadline(transferDeadline(size))
	switch m := m.(type) {
	case *apipb.GetResponse:
		x.sendValue(m.Pair)
		return
	case *apipb.CommitResponse:
		if x.route.call == apipb.Keys_Put_FullMethodName {
			x.w.Header().Set("ETag", etag(m.Timestamp))
		}
	}
	x.w.Header().Set("Content-Type", "application/json")
	_ = encode(x.w, m) // fails only if the client has disconnected
}

// sendValue sends the value of a key as it is. p is nil if the key does not exist.
func (x *exchange) sendValue(p *apipb.Pair) {
	if p == nil {
		x.fail(client.ErrNotFound)
		return
	}
	h := x.w.Header()
	h.Set("ETag", etag(p.Version))
	if p.ExpiresAt != nil {
		h.Set("Kvd-Expires-At", p.ExpiresAt.AsTime().Format(time.RFC3339Nano))
	}
	switch match := x.r.Header.Values("If-Match"); {
	case len(match) > 0 && !matches(match, p.Version):
		x.fail(kv.Errorf(kv.Expectation, "the key has version %d", p.Version))
	case matches(x.r.Header.Values("If-None-Match"), p.Version):
		x.w.WriteHeader(http.StatusNotModified)
	default:
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Content-Disposition", "attachment")
		h.Set("Content-Length", strconv.Itoa(len(p.Value)))
		_, _ = x.w.Write(p.Value) // fails only if the client has disconnected
	}
}

// matches reports whether the lines of an If-Match or If-None-Match header cover a version.
func matches(header []string, version uint64) bool {
	return slices.ContainsFunc(strings.Split(strings.Join(header, ","), ","), func(tag string) bool {
		tag = strings.TrimSpace(tag)
		v, err := versionOf(tag)
		return tag == "*" || err == nil && v == version
	})
}

// statuses maps the kinds of error that the API returns to HTTP statuses. An ambiguous write is not
// one of 502 to 504, because proxies and libraries repeat those requests.
var statuses = map[kvpb.ErrorKind]int{
	kvpb.ErrorKind_ERROR_KIND_INVALID:            http.StatusBadRequest,
	kvpb.ErrorKind_ERROR_KIND_FUTURE:             http.StatusBadRequest,
	kvpb.ErrorKind_ERROR_KIND_DENIED:             http.StatusForbidden,
	kvpb.ErrorKind_ERROR_KIND_NOT_FOUND:          http.StatusNotFound,
	kvpb.ErrorKind_ERROR_KIND_KEY_NOT_FOUND:      http.StatusNotFound,
	kvpb.ErrorKind_ERROR_KIND_NO_LEASE:           http.StatusNotFound,
	kvpb.ErrorKind_ERROR_KIND_CONFLICT:           http.StatusConflict,
	kvpb.ErrorKind_ERROR_KIND_EXISTS:             http.StatusConflict,
	kvpb.ErrorKind_ERROR_KIND_ABORTED:            http.StatusConflict,
	kvpb.ErrorKind_ERROR_KIND_FENCED:             http.StatusConflict,
	kvpb.ErrorKind_ERROR_KIND_TOO_OLD:            http.StatusGone,
	kvpb.ErrorKind_ERROR_KIND_EXPIRED:            http.StatusGone,
	kvpb.ErrorKind_ERROR_KIND_EXPECTATION_FAILED: http.StatusPreconditionFailed,
	kvpb.ErrorKind_ERROR_KIND_LIMIT:              http.StatusRequestEntityTooLarge,
	kvpb.ErrorKind_ERROR_KIND_AMBIGUOUS:          http.StatusInternalServerError,
	kvpb.ErrorKind_ERROR_KIND_CORRUPTION:         http.StatusInternalServerError,
	kvpb.ErrorKind_ERROR_KIND_INTERNAL:           http.StatusInternalServerError,
	kvpb.ErrorKind_ERROR_KIND_UNAVAILABLE:        http.StatusServiceUnavailable,
	kvpb.ErrorKind_ERROR_KIND_CANCELED:           http.StatusServiceUnavailable,
	kvpb.ErrorKind_ERROR_KIND_TIMEOUT:            http.StatusGatewayTimeout,
	kvpb.ErrorKind_ERROR_KIND_DISK_FULL:          http.StatusInsufficientStorage,
}

func kindName(k kvpb.ErrorKind) string {
	return strings.ToLower(strings.TrimPrefix(k.String(), "ERROR_KIND_"))
}

// describe returns the body and the status for an error.
func describe(err error) (*apipb.ErrorResponse, int) {
	f := &api.Failure{Detail: &kvpb.Error{Message: err.Error()}}
	errors.As(api.Fail(err), &f)
	d, kind := f.Detail, f.Detail.NamedKind
	if statuses[kind] == 0 {
		kind = kvpb.ErrorKind_ERROR_KIND_INTERNAL
	}
	e := &apipb.Error{Kind: kindName(kind), Message: d.Message}
	if d.Cause != "" {
		e.Cause = &d.Cause
	}
	if d.Remedy != "" {
		e.Remedy = &d.Remedy
	}
	if len(d.Key) > 0 {
		e.Key = d.Key
	}
	if a := d.Actual; a != nil {
		e.Actual = &apipb.Pair{Key: a.Key, Value: a.Value, Version: a.Version}
	}
	if d.Oldest != 0 {
		e.Oldest = &d.Oldest
	}
	if d.RetryAfterMillis != 0 {
		e.RetryAfterMillis = &d.RetryAfterMillis
	}
	if d.AppliedAt != 0 {
		e.AppliedAt = &d.AppliedAt
	}
	if r := f.Retry; r != nil {
		e.RetryToken = r.RetryToken
		e.Claimed = r.Claimed
	}
	if d.CommitToken != "" {
		e.CommitToken = &d.CommitToken
	}
	return &apipb.ErrorResponse{Error: e}, statuses[kind]
}

func (x *exchange) fail(err error) { x.failWith(0, err) }

// failWith sends an error with a status, or with the usual status of its kind if that is 0.
func (x *exchange) failWith(status int, err error) {
	body, usual := describe(err)
	if status == 0 {
		status = usual
	}
	x.beginFailure(status)
	_ = encode(x.w, body) // fails only if the client has disconnected
}

// beginFailure sends the headers of an error.
func (x *exchange) beginFailure(status int) {
	h := x.w.Header()
	h.Set("Content-Type", "application/json")
	switch status {
	case http.StatusUnauthorized: // not Basic, for which a browser would ask for a token and keep it
		h.Set("WWW-Authenticate", "Bearer")
	case http.StatusServiceUnavailable:
		h.Set("Retry-After", "1")
	}
	_ = x.control.SetWriteDeadline(transferDeadline(0))
	x.w.WriteHeader(status)
}

var shedBody = sync.OnceValue(func() []byte {
	message, _ := describe(admission.ErrShed)
	var body bytes.Buffer
	_ = encode(&body, message) // a buffer never fails
	return body.Bytes()
})

// shed refuses a request because the node is overloaded. Each connection has a goroutine, so thousands of
// refusals could be runnable at once. They take turns to yield instead, and so let all other work pass.
func (x *exchange) shed() {
	x.discardBody()
	x.server.shedding <- struct{}{}
	runtime.Gosched()
	<-x.server.shedding
	x.beginFailure(http.StatusServiceUnavailable)
	_, _ = x.w.Write(shedBody()) // fails only if the client has disconnected
}

// refuse tells a client why its connection is not served.
func refuse(conn net.Conn, why string) {
	kind := kv.Unavailable
	if why == certs.EncryptedOnly {
		kind, why = kv.Denied, "this node takes encrypted connections only: use https, and trust the cluster's ca.crt"
	}
	message, status := describe(kv.Errorf(kind, "%s", why))
	var body bytes.Buffer
	_ = encode(&body, message) // a buffer never fails
	a := http.Response{
		StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Close: true,
		Header:        http.Header{"Content-Type": {"application/json"}},
		ContentLength: int64(body.Len()), Body: io.NopCloser(&body),
	}
	protect(a.Header)
	_ = a.Write(conn) // the client may have disconnected
}
