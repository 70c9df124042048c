// Package origin keeps web pages from calling a node's HTTP APIs. A page from any site can make its
// visitor's browser send a POST to a node on loopback or in a private network, and the browser may
// add the visitor's client certificate.
package origin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Any is the entry of a list of allowed origins that allows all of them.
const Any = "*"

// Check returns a kv.Denied error if a browser sent the request for a page whose origin is not in
// allowed. Other clients send no Origin header, and pass.
//
// The node's own origin gets no exception, because after DNS rebinding a foreign page has that
// origin. Browsers send Origin with every method except GET and HEAD, so Check also stops rebinding
// for those methods. A handler that returns data for a plaintext GET needs AdmitHost too.
func Check(r *http.Request, allowed []string) *kv.Error {
	for _, o := range r.Header.Values("Origin") {
		if !slices.ContainsFunc(allowed, func(a string) bool {
			return a == Any ||
				strings.EqualFold(strings.TrimSuffix(a, "/"), o)
		}) {
			return kv.Errorf(kv.Denied, "requests from web pages of the origin %.128q are refused: an operator can add it to the node's allowed origins", o)
		}
	}
	return nil
}

// Share sets the CORS headers that let the page of a request read the response. The request must
// have passed Check.
func Share(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	if o := r.Header.Get("Origin"); o != "" {
		h.Add("Vary", "Origin")
		h.Set("Access-Control-Allow-Origin", o)
		h.Set("Access-Control-Allow-Methods", "GET, POST, PUT, DELETE, OPTIONS")
		h.Set("Access-Control-Allow-Headers", "Accept, Authorization, Content-Type")
	}
}

// Validate returns an error unless entry is Any or an origin, such as https://example.com:8443.
func Validate(entry string) *kv.Error {
	u, err := url.Parse(entry)
	if entry == Any ||
		err == nil && u.Host != "" && strings.EqualFold(u.Scheme+"://"+u.Host, strings.TrimSuffix(entry, "/")) {
		return nil
	}
	return kv.Errorf(kv.Invalid, "%q is not a web origin: write SCHEME://HOST[:PORT], or * for all origins", entry)
}
