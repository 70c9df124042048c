package host

import (
	"net/http"
	"strings"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/internal/hostname"
	"github.com/kvd-db/kvd/kv"
)

// profiles returns the handler for /debug/pprof. It is restricted to admins, because it reveals the
// command line and can keep a CPU busy.
func (h *Host) profiles() http.HandlerFunc {
	names := h.Names()
	return func(w http.ResponseWriter, r *http.Request) {
		var user, token string
		if r.TLS != nil {
			user, token, _ = r.BasicAuth()
		}
		switch err := h.guard.CheckAdmin(certs.PeerOf(r.TLS), user, token); {
		case err == nil:
			if r.TLS != nil || hostname.Admit(w, r, names) {
				serveProfile(w, r)
			}
		case r.TLS == nil: // a prompt would make the client send its token unencrypted
			http.Error(w, "profiles require admin rights; use https with a certificate or a token", http.StatusForbidden)
		case err.Kind == kv.Unavailable:
			http.Error(w, err.Message, http.StatusServiceUnavailable)
		default:
			w.Header().Set("WWW-Authenticate", `Basic realm="kvd"`)
			http.Error(w, err.Message, http.StatusUnauthorized)
		}
	}
}

// serveProfile calls the handlers of net/http/pprof, if the program imports that package. Importing it
// here would publish the profiles on the default mux of every program that embeds a node.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	get := *r
	get.Method = http.MethodGet // the handlers are registered for GET, but symbols are also posted
	handler, pattern := http.DefaultServeMux.Handler(&get)
	if !strings.Contains(pattern, "/debug/pprof/") {
		http.Error(w, "this program serves no profiles; import net/http/pprof in it", http.StatusNotFound)
		return
	}
	handler.ServeHTTP(w, r)
}
