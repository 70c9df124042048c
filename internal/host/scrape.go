package host

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/kvd-db/kvd/internal/transport/certs"
)

// metricsHandler serves /metrics. Only an admin who has authenticated over TLS sees the names of users.
// Other scrapers get the same series with pseudonyms, so that counters and alerts still work.
func (h *Host) metricsHandler() http.HandlerFunc {
	named := promhttp.HandlerFor(h.metrics.registry, promhttp.HandlerOpts{})
	unnamed := promhttp.HandlerFor(pseudonymous{h.metrics.registry, rand.Text()}, promhttp.HandlerOpts{})
	return func(w http.ResponseWriter, r *http.Request) {
		user, token, _ := r.BasicAuth()
		caller := h.guard.Caller(certs.PeerOf(r.TLS), user, token).Rights()
		if caller.All() && !caller.Anonymous() {
			named.ServeHTTP(w, r)
		} else {
			unnamed.ServeHTTP(w, r)
		}
	}
}

// pseudonymous replaces the values of the label user. A pseudonym lasts as long as the process, and
// cannot be used to test a guess of the name.
type pseudonymous struct {
	source prometheus.Gatherer
	secret string
}

// Gather implements prometheus.Gatherer.
func (p pseudonymous) Gather() ([]*dto.MetricFamily, error) {
	families, err := p.source.Gather()
	namesUser := func(l *dto.LabelPair) bool { return l.GetName() == "user" && l.GetValue() != "" }
	for _, f := range families {
		for _, m := range f.Metric {
			if i := slices.IndexFunc(m.Label, namesUser); i >= 0 {
				mac := hmac.New(sha256.New, []byte(p.secret))
				mac.Write([]byte(m.Label[i].GetValue()))
				m.Label = slices.Clone(m.Label) // a collector may reuse its labels
				m.Label[i] = &dto.LabelPair{Name: m.Label[i].Name, Value: new(fmt.Sprintf("hidden-%.8x", mac.Sum(nil)))}
			}
		}
	}
	return families, err
}
