package console

import (
	"cmp"
	"embed"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/internal/literal"
)

//go:embed page
var page embed.FS

// contentPolicy lets the page load only its own files and connect only to its own node. It allows
// no trusted types, so no script can parse a string as markup.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

const filterBytesMax = 1024

// ServeHTTP serves the page at / and its resources under /console/.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	if c.admit(w, r) {
		c.routes.ServeHTTP(w, r)
	}
}

func (c *Console) newRoutes() *http.ServeMux {
	routes := http.NewServeMux()
	routes.HandleFunc("GET /{$}", serveFile)
	routes.HandleFunc("GET /console/{file}", serveFile)
	routes.HandleFunc("GET /console/overview.json", c.serveOverview)
	routes.HandleFunc("GET /console/heat.json", c.serveHeat)
	routes.HandleFunc("GET /console/trend.json", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, c.trend())
	})
	routes.HandleFunc("GET /console/coordination.json", c.dataHandler(c.readCoordination))
	routes.HandleFunc("GET /console/keys.json", c.browse(literal.ParsePrefix, (*keyBrowser).list))
	routes.HandleFunc("GET /console/history.json", c.browse(literal.Parse, (*keyBrowser).history))
	return routes
}

func serveFile(w http.ResponseWriter, r *http.Request) {
	http.ServeFileFS(w, r, page, "page/"+cmp.Or(r.PathValue("file"), "index.html"))
}

func (c *Console) serveOverview(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	order := partitionOrders[cmp.Or(q.Get("order"), "busiest")]
	if order == nil || len(q.Get("filter")) > filterBytesMax {
		http.Error(w, fmt.Sprintf("order must be busiest, largest or keys, and filter is limited to %d bytes", filterBytesMax), http.StatusBadRequest)
		return
	}
	s := c.snapshot()
	o, partitions := s.overview, s.partitions
	if why := c.whyHidden(r); why != "" {
		o, partitions = o.withoutKeys(why), s.keyless()
		if r.TLS == nil {
			o = o.withoutNames()
		}
	}
	o.Partitions = choosePartitions(partitions, q.Get("filter"), order)
	writeJSON(w, o)
}

var (
	heatSpans = map[string]heat.Resolution{"5m": heat.Fine, "1h": heat.Coarse}
	heatKinds = map[string]heatView{
		"all": {reads: true, writes: true}, "reads": {reads: true}, "writes": {writes: true},
	}
)

func (c *Console) serveHeat(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	resolution, isSpan := heatSpans[cmp.Or(q.Get("span"), "5m")]
	view, isKind := heatKinds[cmp.Or(q.Get("kind"), "all")]
	if !isSpan || !isKind {
		http.Error(w, "span must be 5m or 1h, and kind must be all, reads or writes", http.StatusBadRequest)
		return
	}
	view.keyspace = q.Get("keyspace")
	m := c.sampleSet(resolution).heatMap(view)
	if c.whyHidden(r) != "" {
		m = m.withoutKeys()
	}
	writeJSON(w, m)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the viewer disconnected
}
