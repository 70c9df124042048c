package host

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// newPacing returns the node's pacing controller, and registers its metrics.
func newPacing(m *metrics) *pace.Controller {
	u := newUsage()
	c := pace.NewController(u.cpus())
	for class := range pace.Classes {
		m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name:        "kvd_pacing_paused_seconds_total",
			Help:        "Time that workers paused to leave CPU time for short requests, by class.",
			ConstLabels: prometheus.Labels{"class": class.String()},
		}, func() float64 { return c.Paused(class).Seconds() }))
	}
	return c
}

// paceEngine returns the function for mvcc.Options.Pace.
func paceEngine(c *pace.Controller) func(mvcc.Background) func() {
	return func(w mvcc.Background) func() {
		class := pace.Compaction
		if w.Flush {
			class = pace.Flush
		}
		p := c.Pacer(class, w.Ended)
		p.Urgency = w.Share
		p.Deferrable = w.Deferrable
		return p.Pause
	}
}

// releasingShare is the share of one CPU for a worker whose progress frees memory for others.
const releasingShare = 0.125

// commitPacer returns the Pacer for the log write or the application of a large commit. The uploads
// of later commits are in the same class, and must not starve it.
func commitPacer(c *pace.Controller, done <-chan struct{}) *pace.Pacer {
	p := c.Pacer(pace.Commit, done)
	p.Urgency = func(kv.Instant) float64 { return releasingShare }
	return p
}
