package host

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/kv"
)

const (
	slowKeyBytesMax = 256
	slowLineEvery   = time.Second // rate limit: a stalled disk makes every request slow
)

// slowLog keeps the most recent slow requests and logs a sample of them. Log lines omit keys, which
// are user data.
type slowLog struct {
	from   time.Duration // latency threshold; 0 before open is called
	logger hclog.Logger
	failed hclog.Logger // for failed requests, which recur as long as an outage lasts
	count  prometheus.Counter

	mu       sync.Mutex
	newest   []kv.SlowRequest
	logged   int64 // time of the last log line, in Unix nanoseconds
	unlogged int   // slow requests since that line
}

func (l *slowLog) open(from time.Duration, logger hclog.Logger) {
	l.from = from
	l.logger = logger
	l.failed = logging.Rare(logger)
}

func (l *slowLog) takes(elapsed time.Duration) bool { return elapsed >= l.from && l.from > 0 }

func (l *slowLog) add(s kv.SlowRequest) {
	l.count.Inc()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.newest = append(l.newest, s)
	if len(l.newest) > kv.SlowRequestsMax {
		l.newest = l.newest[1:]
	}
	if time.Duration(s.UnixNanos-l.logged).Abs() < slowLineEvery {
		l.unlogged++
		return
	}
	log := l.logger
	if s.Error != 0 {
		log = l.failed
	}
	log.Info("slow request", "request", s.Request, "client", s.Client, "partition", s.Partition, "elapsed", s.Elapsed,
		"lock_wait", s.LockWait, "draw", s.Draw, "consensus", s.Consensus, "storage", s.Storage,
		"participants", s.Participants, "other", s.Other(), "not_logged", l.unlogged)
	l.logged = s.UnixNanos
	l.unlogged = 0
}

func (l *slowLog) all() []kv.SlowRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.newest)
}

func slowRequest(q *kv.Request, elapsed time.Duration, t *kv.Timing, failed kv.Kind) kv.SlowRequest {
	key := q.FirstKey()
	s := kv.SlowRequest{
		UnixNanos: time.Now().UnixNano(),
		Request:   requestKindNames[kindOf(q)],
		Partition: q.Partition,
		Elapsed:   elapsed,
		Error:     failed,
		Key:       slices.Clone(key[:min(len(key), slowKeyBytesMax)]),
	}
	if t != nil {
		s.Spent = t.Spent
		for _, p := range t.Parts {
			s.Participants = max(s.Participants, p.Elapsed+p.Staged)
		}
	}
	return s
}
