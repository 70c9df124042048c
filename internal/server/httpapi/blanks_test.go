package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// ordinaryBlanks lists the fields that accept blanks, with the reason. A field is named by the end of
// its path in a request. The blanks are null, and "empty" for "" or 0.
var ordinaryBlanks = []struct{ blanks, fields, reason string }{
	{"null empty", "Scan.start Scan.end Scan.prefix Count.start Count.end Count.prefix List.prefix", "a wider read changes nothing"},
	{"null empty", "Watch.start Watch.end Watch.prefix EstimateSize.start EstimateSize.end EstimateSize.prefix", "a wider read changes nothing"},
	{"null empty", "ranges.start ranges.end ranges.prefix", "they repeat the bounds of a read"},
	{"null empty", "page_token", "the first page has none"},
	{"null empty", "retry_token", "the first attempt has none, and it affects only the priority"},
	{"empty", "writes.value append.value expect.value Join.data UpdateMember.data", "stored data may be empty"},
	{"empty", "add delta at_least at_most priority", "0 is a number like any other"},
	{"empty", "expect.version", "a missing key has the version 0"},
	{"empty", "wait", "0 tries without waiting"},
	{"empty", "at", "0 is the timestamp of a transaction before its first read"},
	{"empty", "limit", "0 selects the default size of a page"},
	{"empty", "buckets", "a keyspace that is not hashed has 0 buckets"},
}

func isOrdinary(path, blank string) bool {
	for _, x := range ordinaryBlanks {
		named := func(field string) bool { return strings.HasSuffix("."+path, "."+field) }
		if strings.Contains(x.blanks, blank) && slices.ContainsFunc(strings.Fields(x.fields), named) {
			return true
		}
	}
	return false
}

// emptyText returns the text of a field's empty value, or false if it has none.
func emptyText(f protoreflect.FieldDescriptor) (string, bool) {
	switch kind := f.Kind(); {
	case !isText(f), kind == protoreflect.BoolKind:
		return "", false
	case kind == protoreflect.MessageKind:
		return "0s", true
	case kind == protoreflect.StringKind, kind == protoreflect.BytesKind:
		return "", true
	}
	return "0", true
}

// walk visits each field at any depth. body is a format that puts a JSON value in that field.
func walk(m protoreflect.MessageDescriptor, path, outer string, visit func(f protoreflect.FieldDescriptor, path, body string)) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		path, body := fmt.Sprint(path, ".", f.Name()), fmt.Sprintf(outer, fmt.Sprintf(`{"%s":%%s}`, f.Name()))
		visit(f, path, body)
		if f.IsList() {
			body = fmt.Sprintf(body, "[%s]")
		}
		if !isText(f) {
			walk(f.Message(), path, body, visit)
		}
	}
}

// bindTo decodes a request for a route, without the fields of its path.
func bindTo(t *testing.T, r *route, method, query, body string) error {
	request, err := protoregistry.GlobalTypes.FindMessageByName(methodDescriptors()[r.call].Input().FullName())
	if err != nil {
		t.Fatal(err)
	}
	x := &exchange{route: r, r: httptest.NewRequest(method, "/?"+query, nil), body: []byte(body)}
	if _, err := x.readQuery(); err != nil {
		return err
	}
	return x.bind(request.New().Interface())
}

func TestEveryBlankFieldIsRefused(t *testing.T) {
	for i := range routes {
		r := &routes[i]
		m := methodDescriptors()[r.call]
		walk(m.Input(), string(m.Name()), "%s", func(f protoreflect.FieldDescriptor, path, body string) {
			check := func(ordinary bool, query, body string) {
				if err := bindTo(t, r, http.MethodPost, query, body); (err == nil) != ordinary || err != nil && kv.KindOf(err) != kv.Invalid {
					t.Errorf("%s with %s%s: got %v", path, query, body, err)
				}
			}
			text, has := emptyText(f)
			if f.Parent() == m.Input() {
				check(has && text == "" && isOrdinary(path, "empty"), fmt.Sprint(f.Name(), "="), "")
				check(has && text == "" && isOrdinary(path, "empty"), fmt.Sprintf("%%%x%s=", f.Name()[0], f.Name()[1:]), "")
				if has {
					check(isOrdinary(path, "empty"), fmt.Sprint(f.Name(), "=", text), "")
				}
			}
			if m.Name() == "Put" { // its body is the value
				return
			}
			check(isOrdinary(path, "null"), "", fmt.Sprintf(body, "null"))
			if has {
				check(isOrdinary(path, "empty"), "", fmt.Sprintf(body, `"`+text+`"`))
			}
		})
	}
}

func TestNestedBlankIsLocated(t *testing.T) {
	r := &routes[slices.IndexFunc(routes[:], func(r route) bool { return r.call == apipb.Keys_Commit_FullMethodName })]
	err := bindTo(t, r, http.MethodPost, "", `{"writes":[{"key":"a","value":"x"},{"key":"b","value":"x","lease":0}]}`)
	if want := "in writes, near byte 68: lease is empty or 0"; !strings.HasPrefix(kv.AsError(err).Message, want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestNullBesideItsAlternativeIsRefused(t *testing.T) {
	for _, c := range []struct{ call, body, null string }{
		{apipb.Keys_Commit_FullMethodName, `{"writes":[{"key":"a","value":"x","expect":{"exists":true%s}}]}`, `,"version":null`},
		{apipb.Keys_Commit_FullMethodName, `{"writes":[{"key":"a",%s"delete":true}]}`, `"value":null,`},
		{apipb.Keys_Watch_FullMethodName, `{"prefix":"a",%s"initial":false}`, `"resume_token":null,`},
	} {
		r := &routes[slices.IndexFunc(routes[:], func(r route) bool { return r.call == c.call })]
		for _, null := range []string{"", c.null} {
			body := fmt.Sprintf(c.body, null)
			if err := bindTo(t, r, http.MethodPost, "", body); (err == nil) != (null == "") {
				t.Errorf("%s: got %v", body, err)
			}
		}
	}
}

func TestOnlyPostAndPutHaveABody(t *testing.T) {
	for i := range routes {
		r := &routes[i]
		if err := bindTo(t, r, r.method, "", "{}"); (err == nil) != (r.method == http.MethodPost || r.method == http.MethodPut) {
			t.Errorf("%s %s with a body: got %v", r.method, r.path, err)
		}
	}
}
