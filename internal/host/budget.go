package host

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// Port returns the settings with which this module's gRPC services charge their calls to the node's
// memory budget.
func (h *Host) Port() admission.Port {
	return admission.Port{
		Budget:       h.memory,
		Pacing:       h.pacing,
		Shedder:      h,
		MessageBytes: link.MessageBytesMax,
		WindowBytes:  streamWindowBytes,
	}
}

var (
	budgetBytes = prometheus.NewDesc("kvd_memory_budget_bytes",
		"Size of the memory budget for requests, responses and watches.", nil, nil)
	budgetUsed = prometheus.NewDesc("kvd_memory_used_bytes", "Bytes charged to the memory budget, by class.",
		[]string{"class"}, nil)
	budgetWaiting = prometheus.NewDesc("kvd_memory_waiting", "Requests waiting for memory.", nil, nil)
	budgetRefused = prometheus.NewDesc("kvd_memory_refused_total",
		"Reservations refused because the memory budget was exhausted.", nil, nil)
)

// budgetCollector exports the state of a memory budget.
type budgetCollector struct{ budget *memory.Budget }

// Describe implements prometheus.Collector.
func (c budgetCollector) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, out) }

// Collect implements prometheus.Collector.
func (c budgetCollector) Collect(out chan<- prometheus.Metric) {
	u := c.budget.Usage()
	out <- prometheus.MustNewConstMetric(budgetBytes, prometheus.GaugeValue, float64(u.Bytes))
	for class, used := range u.Used {
		out <- prometheus.MustNewConstMetric(budgetUsed, prometheus.GaugeValue, float64(used),
			memory.Class(class).String())
	}
	out <- prometheus.MustNewConstMetric(budgetWaiting, prometheus.GaugeValue, float64(u.Waiting))
	out <- prometheus.MustNewConstMetric(budgetRefused, prometheus.CounterValue, float64(u.Refused))
}

// shortChecks is the number of consecutive health checks that must find the memory budget exhausted
// before that is reported. A brief queue of large requests clears sooner.
const shortChecks = 5

// memoryCheck returns a health check that reports a budget that has been exhausted for a while.
func memoryCheck(b *memory.Budget) func() []kv.Problem {
	short, refused := 0, uint64(0)
	return func() []kv.Problem {
		u := b.Usage()
		short++
		if u.Waiting == 0 && u.Refused == refused {
			short = 0
		}
		refused = u.Refused
		if short < shortChecks {
			return nil
		}
		return []kv.Problem{{Sort: kv.ProblemMemory, Text: fmt.Sprintf(
			"requests are waiting for its memory budget of %s, or are being rejected; raise --memory-limit, or send fewer or smaller requests",
			kv.FormatBytes(u.Bytes>>20<<20))}}
	}
}
