package httpapi

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/kvd-db/kvd/kv"
)

// FuzzRequest checks that the path, the query and the headers of any route are decoded or rejected
// as the client's mistake.
func FuzzRequest(f *testing.F) {
	f.Add("PUT", "/v1/k/keys/a%2F/..%ff?ttl=1.5d&keep_ttl&timeout=1s", `"7"`, "once", "value")
	f.Add("GET", "/v1/k/keys?start_base64=/w==&limit=10&at=7&reverse=0", "", "", "")
	f.Add("POST", "/v1/_groups/g/candidates/n?lease=-1", "*", "", `{"wait":"0s"}`)
	f.Add("POST", "/v1/k/commit?strict", "", `""`, `{"reads":null,"writes":[{"delete_range":{"end":""}}]}`)
	f.Add("DELETE", "/v1/k/keys/-?key=a//b", `W/"7"`, "", `{"key":null}`)
	methods := methodDescriptors()
	f.Fuzz(func(t *testing.T, method, target, match, once, body string) {
		u, err := url.ParseRequestURI(target)
		if err != nil {
			return
		}
		x := &exchange{w: httptest.NewRecorder(), r: &http.Request{Method: method, URL: u, Header: http.Header{}}, body: []byte(body)}
		for name, value := range map[string]string{"If-Match": match, "Idempotency-Key": once} {
			if value != "" {
				x.r.Header.Set(name, value)
			}
		}
		if x.route, x.path, _ = findRoute(x.r); x.route == nil {
			return
		}
		request, err := protoregistry.GlobalTypes.FindMessageByName(methods[x.route.call].Input().FullName())
		if err != nil {
			t.Fatal(err)
		}
		if _, err = x.readQuery(); err == nil {
			err = x.bind(request.New().Interface())
		}
		if err != nil && kv.KindOf(err) != kv.Invalid {
			t.Fatal(err)
		}
	})
}
