package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/kvd-db/kvd/proto/apipb"
)

// A field that is null, empty or 0 is what an unset variable or a failed lookup produces. If it counted
// as absent, it would widen a request or drop a condition. It is therefore refused, unless it is listed
// here. False and an empty list are always ordinary values.
var (
	// mayBeEmpty has the fields for which "" or 0 is an ordinary value.
	mayBeEmpty = []protoreflect.Name{
		"value", "data", "add", "delta", "at_least", "at_most", "version", "priority", "wait", "at", "limit", "buckets",
	}
	// mayBeNull has the fields for which null is one too. Those of a write are not meant.
	mayBeNull = []protoreflect.Name{"start", "end", "prefix", "page_token", "retry_token"}
)

// checkBlanks refuses the blank fields of a message that has been decoded. writes tells whether the
// message is a range to delete or an append.
func (d decoder) checkBlanks(writes bool) error {
	fields := d.message.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		set, named := d.given[f.Name()]
		switch {
		case !named, !writes && slices.Contains(mayBeNull, f.Name()):
		case !set:
			return invalid("%s is null: give it a value, or leave it out", f.Name())
		case set && isEmpty(f, d.message.Get(f)) && !slices.Contains(mayBeEmpty, f.Name()):
			return invalid("%s is empty or 0: give it a value, or leave it out", f.Name())
		}
	}
	return nil
}

func isEmpty(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
	switch {
	case !isText(f), f.Kind() == protoreflect.BoolKind:
		return false
	case f.Message() != nil:
		return v.Message().Interface().(*durationpb.Duration).AsDuration() == 0
	}
	return v.Equal(f.Default())
}

// hasEmptyValue reports whether a query has "name=", in any encoding. url.ParseQuery does not tell that
// from a name alone.
func hasEmptyValue(query, name string) bool {
	for part := range strings.SplitSeq(query, "&") {
		if encoded, value, found := strings.Cut(part, "="); found && value == "" {
			if decoded, err := url.QueryUnescape(encoded); err == nil && decoded == name {
				return true
			}
		}
	}
	return false
}

// checkHeaders refuses the headers with which the caller of a write would expect a protection in vain.
func (x *exchange) checkHeaders(d decoder) error {
	switch x.route.call {
	case apipb.Keys_Read_FullMethodName, apipb.Keys_Scan_FullMethodName, apipb.Keys_Watch_FullMethodName:
		return nil
	}
	if x.route.method == http.MethodGet || x.route.method == http.MethodHead {
		return nil
	}
	for name := range x.r.Header {
		switch plain := strings.TrimPrefix(name, "X-"); {
		case name == "If-Match", name == "If-None-Match":
		case name == "Idempotency-Key" && d.given["idempotency_key"]:
		case strings.HasPrefix(plain, "If"):
			return invalid("the header %.64q is not a condition: use If-Match or If-None-Match", name)
		case strings.HasPrefix(plain, "Idem"):
			return invalid("the header %.64q would have no effect: only writes of keys take Idempotency-Key", name)
		}
	}
	return nil
}
