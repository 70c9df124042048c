package logging

import (
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"
)

const (
	// rareBurst is the number of lines that a message gets at once, which shows how a fault began.
	rareBurst = 5
	// rareEvery is the interval between further lines while the message recurs.
	rareEvery = time.Minute
)

// Rare returns a logger for messages that recur as long as a fault lasts, such as those of a retry
// loop. Its Info, Warn and Error log the same message a few times, and then once a minute, with the
// number of omitted lines in the field lines_omitted. Loggers that are derived from it have no limit.
func Rare(log hclog.Logger) hclog.Logger { return RareAfter(log, rareBurst) }

// RareAfter is like Rare, but allows a burst of the given number of lines.
func RareAfter(log hclog.Logger, burst int) hclog.Logger {
	return &rare{Logger: log, burst: burst, now: time.Now, messages: map[string]*allowance{}}
}

type rare struct {
	hclog.Logger
	burst int
	now   func() time.Time

	mu       sync.Mutex
	messages map[string]*allowance
}

// allowance is the token bucket of one message.
type allowance struct {
	lines   *rate.Limiter
	omitted int
}

func (r *rare) Info(message string, fields ...any)  { r.limit(hclog.Info, message, fields) }
func (r *rare) Warn(message string, fields ...any)  { r.limit(hclog.Warn, message, fields) }
func (r *rare) Error(message string, fields ...any) { r.limit(hclog.Error, message, fields) }

func (r *rare) limit(level hclog.Level, message string, fields []any) {
	omitted, due := r.take(message)
	if omitted > 0 {
		fields = append(fields[:len(fields):len(fields)], "lines_omitted", omitted)
	}
	if due {
		r.Logger.Log(level, message, fields...)
	}
}

// take reports whether a message is due, and if so, how often it was omitted since its last line.
func (r *rare) take(message string) (omitted int, due bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	a := r.messages[message]
	if a == nil {
		a = &allowance{lines: rate.NewLimiter(rate.Every(rareEvery), r.burst)}
		r.messages[message] = a
	}
	if !a.lines.AllowN(now, 1) {
		a.omitted++
		return 0, false
	}
	// A full bucket is like a new one, so forgetting it bounds the map.
	maps.DeleteFunc(r.messages, func(_ string, b *allowance) bool { return b.lines.TokensAt(now) >= float64(r.burst) })
	omitted = a.omitted
	a.omitted = 0
	return omitted, true
}
