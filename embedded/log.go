package embedded

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/logqueue"
)

const (
	// logRecordsMax is the number of records that may wait for the handler. Further ones are dropped.
	logRecordsMax = 256
	// logFlushTimeout keeps a blocked handler from blocking Close.
	logFlushTimeout = time.Second
)

var logLevels = map[hclog.Level]slog.Level{
	hclog.Debug: slog.LevelDebug, hclog.Info: slog.LevelInfo, hclog.Warn: slog.LevelWarn, hclog.Error: slog.LevelError,
}

// logQueue passes the node's log to the program's handler on its own goroutine. The event loop logs,
// and must not wait for a handler that is blocked or that writes to the store.
type logQueue struct {
	handler slog.Handler
	least   hclog.Level
	records *logqueue.Queue[slog.Record]
}

func startLog(to *slog.Logger) *logQueue {
	least := hclog.Debug
	if to == nil {
		to, least = slog.Default(), hclog.Warn
	}
	q := &logQueue{handler: to.Handler(), least: least, records: logqueue.New[slog.Record](logRecordsMax)}
	go q.records.Deliver(q.deliver)
	return q
}

// logger returns a logger that writes only to the queue.
func (q *logQueue) logger() hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{
		Name: "kvd", Level: q.least, Output: io.Discard,
		Exclude: func(hclog.Level, string, ...any) bool { return true },
	})
	l.RegisterSink(q)
	return l
}

// Accept implements hclog.SinkAdapter.
func (q *logQueue) Accept(name string, level hclog.Level, message string, args ...any) {
	if level < q.least || !q.handler.Enabled(context.Background(), logLevels[level]) {
		return
	}
	r := slog.NewRecord(time.Now(), logLevels[level], message, 0)
	r.Add("module", name)
	r.Add(args...)
	q.records.Add(r, 1)
}

func (q *logQueue) deliver(b logqueue.Batch[slog.Record]) {
	for _, r := range b.Items {
		_ = q.handler.Handle(context.Background(), r) // there is nowhere to report this
	}
	if b.Dropped > 0 {
		slog.New(q.handler).Warn("dropped log records because the handler was slow",
			"module", "kvd", "records", b.Dropped)
	}
}

// close delivers the queued records.
func (q *logQueue) close() { q.records.Close(logFlushTimeout) }
