package host

import (
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/kvd-db/kvd/host/mux"
)

// refusalsEvery is the minimum interval between log lines for the same port and reason.
const refusalsEvery = time.Minute

// refusalLog rate-limits the log lines about refused connections and denied requests.
type refusalLog struct {
	mu    sync.Mutex
	lines map[refusalCause]refusalLine
}

type refusalCause struct{ port, reason string }

type refusalLine struct {
	unlogged int // refusals since the last log line
	loggedAt time.Time
}

// due counts a refusal. If a log line is due, it returns the number of refusals that the line
// covers; otherwise it returns 0.
func (l *refusalLog) due(cause refusalCause, now time.Time) (refused int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lines == nil {
		l.lines = map[refusalCause]refusalLine{}
	}
	line := l.lines[cause]
	if line.unlogged++; now.Sub(line.loggedAt) >= refusalsEvery {
		refused, line = line.unlogged, refusalLine{loggedAt: now}
	}
	l.lines[cause] = line
	return refused
}

// noteRefusal counts a refused connection in the metrics and logs it, subject to the rate limit.
func (h *Host) noteRefusal(port string, r mux.Report) {
	kind := connectionKind(r.Kind)
	h.metrics.refused.WithLabelValues(port, kind, r.Reason).Inc()
	if n := h.net.refusals.due(refusalCause{port, r.Reason}, time.Now()); n > 0 {
		why := strings.Map(printable, fmt.Sprintf("%.400s", r.Why)) // may quote an untrusted TLS hello or certificate
		if why == mux.TooMany && h.memory != nil {
			why += " or a higher --memory-limit"
		}
		h.options.Log.Named("connections").Warn("connections refused", "port", port, "kind", kind, "reason", r.Reason, "why", why, "from", fmt.Sprint(r.From), "refused", n, "error", why)
	}
}

func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return '?'
}
