package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/proto/apipb"
)

// A field that is null, empty or 0 counts as absent, and released programs rely on that. But it is
// also what an unset variable produces. If the absence widens a request or drops a condition, the
// response has a warning, and with ?strict the request is refused.

const warningHeader = "Kvd-Warning"

// guards lists, for each message, the fields whose absence widens a call or drops a condition.
var guards = map[protoreflect.Name][]protoreflect.Name{
	"AddIfRequest":       {"delta", "ttl", "idempotency_key", "at_least", "at_most"},
	"AddRequest":         {"delta", "ttl", "idempotency_key"},
	"Bounds":             {"at_least", "at_most"},
	"CommitRequest":      {"read_timestamp", "reads", "ranges", "fences", "idempotency_key"},
	"DeleteRangeRequest": {"prefix", "start", "end", "idempotency_key"},
	"DeleteRequest":      {"expect", "idempotency_key"},
	"Fence":              {"keyspace", "lock", "leader_of", "lease"},
	"Key":                {"keyspace"},
	"PutRequest":         {"lease", "idempotency_key"},
	"Range":              {"keyspace"},
	"RenewTTLRequest":    {"idempotency_key"},
	"ResignRequest":      {"token"},
	"UnlockRequest":      {"token"},
	"WatchRequest":       {"resume_token", "after"},
	"Write":              {"keyspace", "value", "delete", "add", "expect", "ttl", "lease"},
}

func (d decoder) note(format string, args ...any) {
	if *d.doubt == "" {
		*d.doubt = fmt.Sprintf(format, args...)
	}
}

// blank reports whether the request names a field, and yet gives it no effect.
func (d decoder) blank(name protoreflect.Name) bool {
	set, named := d.given[name]
	if !named {
		return false
	}
	switch f := d.message.Descriptor().Fields().ByName(name); {
	case !set:
		return f.ContainingOneof() == nil || d.message.WhichOneof(f.ContainingOneof()) == nil
	case f.Kind() == protoreflect.StringKind, f.Kind() == protoreflect.Uint64Kind:
		return d.message.Get(f).Equal(f.Default())
	default:
		return !f.IsList() && !d.message.Has(f)
	}
}

// noteBlanks checks the guards of a message that has been decoded, and any further fields.
func (d decoder) noteBlanks(further ...protoreflect.Name) {
	for _, names := range [][]protoreflect.Name{guards[d.message.Descriptor().Name()], further} {
		for _, name := range names {
			if d.blank(name) {
				d.note("%s is null, empty or 0, which counts as absent: give it a value, or leave it out", name)
			}
		}
	}
}

// checkDeletion checks the range in the delete_range of a commit.
func (d decoder) checkDeletion() error {
	if d.blank("prefix") {
		return invalid(`the prefix of a delete_range is empty or null: leave it out, and to delete every key, give "all": true`)
	}
	if r := d.message.Interface().(*apipb.Range); r.All == nil && len(r.Start)+len(r.End)+len(r.Prefix) == 0 {
		d.note(`a delete_range without bounds deletes every key: confirm that with "all": true`)
	}
	d.noteBlanks("start", "end")
	return nil
}

// checkHeaders looks for headers with which the caller of a write expects a protection in vain.
func (d decoder) checkHeaders(h http.Header) error {
	for name := range h {
		switch plain := strings.TrimPrefix(name, "X-"); {
		case name == "If-Match", name == "If-None-Match":
		case name == "Idempotency-Key" && d.given["idempotency_key"]:
		case strings.HasPrefix(plain, "If") && strings.Contains(strings.ToLower(plain), "match"):
			return invalid("the header %.64q is not a condition: use If-Match or If-None-Match", name)
		case strings.HasPrefix(plain, "If"), strings.HasPrefix(plain, "Idem"): // a proxy may have added it
			d.note("the header %.64q has no effect on this call", name)
		}
	}
	return nil
}

// reportDoubts warns about a request that has been decoded, or refuses it.
func (x *exchange) reportDoubts(d decoder) error {
	if d.noteBlanks(); x.route.method != http.MethodGet && x.route.method != http.MethodHead {
		if err := d.checkHeaders(x.r.Header); err != nil {
			return err
		}
	}
	switch {
	case *d.doubt == "":
	case x.strict:
		return invalid("%s", *d.doubt)
	default:
		x.w.Header().Set(warningHeader, *d.doubt+"; with ?strict, such a request is refused")
	}
	return nil
}
