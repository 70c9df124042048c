package host

import (
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/kvd-db/kvd/host/mux"
)

// refusalsEvery is how often the log is told at most of one reason at one port.
const refusalsEvery = time.Minute

// refusalLog keeps refusals from flooding the log.
type refusalLog struct {
	mu    sync.Mutex
	lines map[refusalCause]refusalLine
}

type refusalCause struct{ port, reason string }

type refusalLine struct {
	unlogged int // since the log was told
	loggedAt time.Time
}

// due counts a refusal. If it is time for a line, it returns how many that stands for; else 0.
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

// noteRefusal counts a refusal at a port, and tells the log of it now and then.
func (h *Host) noteRefusal(port string, r mux.Report) {
	kind := connectionKind(r.Kind)
	h.metrics.refused.WithLabelValues(port, kind, r.Reason).Inc()
	if n := h.net.refusals.due(refusalCause{port, r.Reason}, time.Now()); n > 0 {
		why := strings.Map(printable, fmt.Sprintf("%.400s", r.Why)) // it may quote a stranger's hello or certificate
		h.options.Log.Named("connections").Warn("connections are refused", "port", port, "kind", kind, "reason", r.Reason, "why", why, "from", fmt.Sprint(r.From), "refused", n)
	}
}

func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return '?'
}
