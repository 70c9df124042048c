package host

import (
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// refusalsEvery is the minimum interval between log lines for the same port and reason.
const refusalsEvery = time.Minute

// refusalLog rate-limits the log lines about refused connections and denied requests.
type refusalLog struct {
	mu    sync.Mutex
	lines map[refusalCause]refusalLine

	full   string // describes the port that last refused a client at its limit
	fullAt time.Time
}

// fullLasts is how long a port counts as full after a refusal. Clients retry more often than that.
const fullLasts = 10 * time.Second

func (l *refusalLog) noteFull(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.full = text
	l.fullAt = time.Now()
}

// check is a health check that reports a port at its connection limit.
func (l *refusalLog) check() []kv.Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.fullAt) > fullLasts {
		return nil
	}
	return []kv.Problem{{Sort: kv.ProblemConnections, Text: l.full}}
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
	line.unlogged++
	if now.Sub(line.loggedAt) >= refusalsEvery {
		refused, line = line.unlogged, refusalLine{loggedAt: now}
	}
	l.lines[cause] = line
	return refused
}

// noteRefusal counts a refused connection in the metrics and logs it, subject to the rate limit.
func (p *ports) noteRefusal(port string, r mux.Report) {
	kind := connectionKind(r.Kind)
	p.metrics.refused.WithLabelValues(port, kind, r.Reason).Inc()
	if r.Why == mux.TooMany {
		if p.options.Limits.MemoryBytes > 0 {
			r.Why += " or a higher --memory-limit"
		}
		p.refusals.noteFull(fmt.Sprintf("its %s port refuses clients; %s", port, r.Why))
	}
	n := p.refusals.due(refusalCause{port, r.Reason}, time.Now())
	if n > 0 {
		why := strings.Map(printable, fmt.Sprintf("%.400s", r.Why)) // may quote an untrusted TLS hello or certificate
		p.options.Log.Named("connections").Warn("connections refused", "port", port, "kind", kind, "reason", r.Reason,
			"from", fmt.Sprint(r.From), "refused", n, "error", why)
	}
}

func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return '?'
}
