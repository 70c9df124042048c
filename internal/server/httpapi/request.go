package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// jsonBytesMax limits a JSON body. It allows for the largest transaction in base64.
const jsonBytesMax = 2 * kv.CommitBytesMax

// transferDeadline returns the time by which a body of the given size must have been sent or
// received. It only frees the connection and the memory of a client that has stopped. A slow client
// is disconnected sooner if others wait for its memory (rule M6).
func transferDeadline(bytes int) time.Time {
	const base, bytesPerSecond = time.Minute, 32 << 10
	return time.Now().Add(base + time.Duration(bytes/bytesPerSecond)*time.Second)
}

// exchange is one request and its response.
type exchange struct {
	server     *Server
	w          http.ResponseWriter
	r          *http.Request
	control    *http.ResponseController
	route      *route
	path       []parameter
	parameters []parameter // of the query and the headers
	body       []byte      // until it is decoded
	bodyRead   bool
}

func invalid(format string, args ...any) error { return kv.Errorf(kv.Invalid, format, args...) }

// run serves a request that has a route. If it returns an error, it has sent nothing.
func (x *exchange) run(ctx context.Context) error {
	timeout, err := x.readQuery()
	if err != nil {
		return err
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	port := x.server.port
	if x.r.ProtoMajor == 2 {
		port = x.server.port2
	}
	if api.StartsWork(x.route.call) && admission.Shed(ctx, port.Shedder, mux.Age(mux.ConnOf(x.r).LocalAddr())) {
		x.shed()
		return nil
	}
	ctx, forwardedTo := x.server.service.TrackForwarding(ctx)
	charges, err := port.Begin(ctx, x.route.call, 1) // responses are encoded as they are written
	if err != nil {
		return err
	}
	defer charges.End()
	if err := x.readBody(ctx, charges); err != nil {
		return err
	}
	method := x.server.methods[x.route.call]
	if method.Stream != nil {
		charges.End() // a stream does its own accounting
		return x.stream(ctx, method)
	}
	response, err := charges.Run(method.Service, method.Unary, x.bind, nil)
	if err != nil {
		return err
	}
	if address := forwardedTo(); address != "" {
		x.w.Header().Set("Kvd-Leader", address)
	}
	x.respond(ctx, response.(proto.Message))
	return nil
}

// discardBody reads the rest of a refused body. Many clients read no response until they have sent
// it all, and would report a reset connection instead of the reason.
func (x *exchange) discardBody() {
	if x.r.ContentLength != 0 && !x.bodyRead && x.r.Header.Get("Expect") == "" {
		_ = x.control.SetReadDeadline(transferDeadline(0))
		_, _ = io.CopyN(io.Discard, x.r.Body, jsonBytesMax) // net/http closes the connection if more is left
	}
}

// readQuery adds the query to the parameters, except for strict, and for the timeout, which it returns.
func (x *exchange) readQuery() (timeout time.Duration, _ error) {
	query, err := url.ParseQuery(x.r.URL.RawQuery)
	if err != nil {
		return 0, invalid("the query is malformed: percent-encode its values (%.128v)", err)
	}
	if x.route.method != x.r.Method { // see methodOf
		delete(query, "method")
	}
	if values := query["strict"]; values != nil { // every request is strict
		if _, err = strconv.ParseBool(cmp.Or(values[0], "true")); err != nil || len(values) > 1 {
			return 0, invalid("strict must be given once, as true or false")
		}
		delete(query, "strict")
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		for _, value := range query[name] {
			if name != "timeout" {
				x.parameters = append(x.parameters, parameter{name, value})
			} else if timeout, err = time.ParseDuration(value); err != nil || timeout <= 0 {
				return 0, invalid("timeout must be a positive duration such as 30s, got %.64q", value)
			}
		}
	}
	return timeout, nil
}

// bodyLimit returns the maximum size of the request's body, and the error for a larger one.
func (x *exchange) bodyLimit() (int, func(got int64) error) {
	limit, what, remedy := jsonBytesMax, "bytes of a JSON body", "write less in one transaction"
	switch {
	case x.route.call == apipb.Keys_Put_FullMethodName:
		limit, what, remedy = kv.ValueBytesMax, "value bytes", "store the value in parts"
	case x.server.port.Exempt[x.route.call] || x.server.methods[x.route.call].Stream != nil:
		limit = api.LastingRequestBytesMax
		what = "bytes of the request of a stream or a wait"
		remedy = "use shorter keys and names"
	}
	return limit, func(got int64) error { return kv.LimitError(what, int64(limit), got, remedy) }
}

// readBody reads the body once the memory for it is reserved.
func (x *exchange) readBody(ctx context.Context, charges *admission.Exchange) error {
	if x.r.ContentLength == 0 {
		return nil
	}
	if h := x.r.Header; h.Get("Content-Range") != "" ||
		h.Get("Content-Encoding") != "" && h.Get("Content-Encoding") != "identity" {
		return invalid("Content-Encoding and Content-Range are not supported: send the whole body as it is")
	}
	limit, tooLarge := x.bodyLimit()
	if x.r.ContentLength > int64(limit) {
		return tooLarge(x.r.ContentLength)
	}
	var body bytes.Buffer
	size := int(x.r.ContentLength)
	if size < 0 {
		// The length is unknown. A body that is not small is charged as the largest that is allowed,
		// until it has arrived.
		budget := x.server.port.Budget
		probe, bad := budget.TryTake(2 * memory.LongBodyBytes) // the buffer doubles as it grows
		if bad != nil {
			return bad
		}
		defer probe.Release()
		if _, err := body.ReadFrom(io.LimitReader(x.r.Body, memory.LongBodyBytes+1)); err != nil {
			return errBody(err)
		}
		size = body.Len()
		if size > memory.LongBodyBytes {
			size = int(min(int64(limit), budget.Max()/memory.BodyCopies))
		}
	}
	if err := charges.ReserveRequest(size); err != nil {
		return err
	}
	defer x.server.port.Transfer(ctx, size)()
	_ = x.control.SetReadDeadline(transferDeadline(size))
	body.Grow(int(max(x.r.ContentLength, 0)) + bytes.MinRead)
	if _, err := body.ReadFrom(io.LimitReader(x.r.Body, int64(size+1-body.Len()))); err != nil {
		return errBody(err)
	}
	x.body = body.Bytes()
	switch {
	case len(x.body) > limit:
		return tooLarge(int64(len(x.body)))
	case len(x.body) > size:
		return kv.LimitError("bytes of a request that fits in the node's memory", int64(size),
			int64(len(x.body)), "send less in one request, or raise --memory-limit")
	}
	x.bodyRead = true
	charges.ShrinkRequest(len(x.body))
	return x.control.SetReadDeadline(time.Time{}) // a deadline would cancel a stream or a wait
}

func errBody(err error) error { return invalid("the body did not arrive whole: %v", err) }

// bind fills in a request message from the path, the query, the headers and the body.
func (x *exchange) bind(message any) error {
	m, body := message.(proto.Message), x.body
	x.body = nil
	if len(body) > 0 && x.r.Method != http.MethodPost && x.r.Method != http.MethodPut {
		return invalid("a %s takes no body, because a proxy may drop it: use the query, or a POST with ?method=%[1]s", x.r.Method)
	}
	d := newDecoder(m.ProtoReflect())
	if put, ok := m.(*apipb.PutRequest); ok {
		put.Value = body
		d.given["value"] = true
	} else if len(body) > 0 {
		if err := d.decodeBody(body); err != nil {
			return err
		}
	}
	if fields := m.ProtoReflect().Descriptor().Fields(); fields.ByName("idempotency_key") != nil {
		for _, key := range x.r.Header.Values("Idempotency-Key") {
			if key == "" {
				return invalid("the header Idempotency-Key is empty: give a unique string, such as a UUID")
			}
			x.parameters = append(x.parameters, parameter{"idempotency_key", key})
		}
	}
	for _, p := range x.parameters {
		// Unlike ?all, which is true, ?all= is an unset variable.
		if f, _, _ := d.find(p.name); f != nil && f.Kind() == protoreflect.BoolKind &&
			hasEmptyValue(x.r.URL.RawQuery, p.name) {
			return invalid("%s is empty: give true or false", p.name)
		}
		if err := d.setText(p.name, p.value); err != nil {
			return err
		}
	}
	for _, p := range x.path {
		if p.isPlaceholder() && d.given[protoreflect.Name(p.name)] {
			continue
		}
		if err := d.setText(p.name, p.value); err != nil {
			return err
		}
	}
	deletes := x.route.call == apipb.Keys_DeleteRange_FullMethodName ||
		x.route.call == apipb.Ranges_DeleteBatch_FullMethodName
	return cmp.Or(d.checkBlanks(deletes), x.bindConditions(m), x.checkHeaders(d))
}

// bindConditions converts If-Match and If-None-Match. Those of a read apply to its response.
func (x *exchange) bindConditions(m proto.Message) error {
	match, noneMatch := x.r.Header.Values("If-Match"), x.r.Header.Values("If-None-Match")
	if len(match)+len(noneMatch) == 0 || x.route.method == http.MethodGet || x.route.method == http.MethodHead {
		return nil
	}
	var expect **apipb.Expect
	switch m := m.(type) {
	case *apipb.PutRequest:
		expect = &m.Expect
	case *apipb.DeleteRequest:
		expect = &m.Expect
	default:
		return invalid("If-Match and If-None-Match apply only to PUT and DELETE of one key: use expect in a commit")
	}
	// Several conditions join into a text that is neither * nor a version, and are refused.
	tag := strings.Join(append(slices.Clone(match), noneMatch...), ",")
	version, err := versionOf(tag)
	switch {
	case *expect == nil && tag == "*":
		*expect = &apipb.Expect{Is: &apipb.Expect_Exists{Exists: len(match) > 0}}
	case *expect == nil && err == nil && len(match) > 0:
		*expect = &apipb.Expect{Is: &apipb.Expect_Version{Version: version}}
	default:
		return invalid("a write takes one condition: If-Match with one ETag or *, or If-None-Match with *")
	}
	return nil
}

func etag(version uint64) string { return `"` + strconv.FormatUint(version, 10) + `"` }

// versionOf is the inverse of etag. The quotes are optional, because shells remove them. A proxy
// that compresses a response marks its ETag as weak, but the version in it is still exact.
func versionOf(tag string) (uint64, error) {
	version, err := parseTimestamp(strings.Trim(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`))
	if err == nil && version == 0 {
		err = errors.New("no key has the version 0")
	}
	return version, err
}
