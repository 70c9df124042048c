package daemon

import (
	"bytes"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/logqueue"
)

const (
	// logWriterBytesMax bounds the log output that is buffered for a slow reader.
	logWriterBytesMax = 1 << 20
	// logDrainTimeout is how long an exiting process waits for the buffered lines to be written.
	logDrainTimeout = time.Second
)

// logWriter writes the log of kvd start to standard error without ever blocking the caller. A
// single goroutine does the writing, because the log's reader may be slow, stalled or closed. Lines
// that do not fit into the queue are dropped, and their number is logged as soon as writing
// succeeds again. Panics bypass the logWriter.
type logWriter struct {
	to     io.Writer
	format string // text or json
	queue  *logqueue.Queue[[]byte]

	missing int  // dropped lines not yet reported; owned by the writing goroutine
	cut     bool // the last write ended in the middle of a line
}

// newLogWriter starts the writing goroutine. It also ignores SIGPIPE, so that a closed pipe fails
// the write instead of terminating the process.
func newLogWriter(to io.Writer, format string) *logWriter {
	signal.Ignore(syscall.SIGPIPE)
	o := &logWriter{to: to, format: format, queue: logqueue.New[[]byte](logWriterBytesMax)}
	go o.queue.Deliver(o.deliver)
	return o
}

// Write queues a log line, or drops it if the queue is full. It never blocks and never fails.
func (o *logWriter) Write(p []byte) (int, error) {
	o.queue.Add(bytes.Clone(p), len(p))
	return len(p), nil
}

// logger returns a logger for the process's own messages, which ignores the configured log level.
func (o *logWriter) logger(w io.Writer) hclog.Logger {
	return newLogger(&config{logFormat: o.format, logLevel: "info"}, w)
}

// report logs an error message of the process as a single line.
func (o *logWriter) report(message string) {
	message = strings.Join(strings.Fields(message), " ")
	if o.format == "json" {
		o.logger(o).Error(message)
		return
	}
	_, _ = io.WriteString(o, "kvd: "+message+"\n") // never fails
}

// close waits until the queue is written, for at most logDrainTimeout.
func (o *logWriter) close() { o.queue.Close(logDrainTimeout) }

// deliver writes each line with a call of its own, so that lines from processes that share a pipe are
// not interleaved.
func (o *logWriter) deliver(b logqueue.Batch[[]byte]) {
	for _, line := range b.Items {
		o.put(line)
	}
	o.missing += b.Dropped
	if b.Dropped > 0 || b.Last {
		o.put(nil)
	}
}

// put writes one line, preceded by a report of any dropped lines. If the report cannot be written,
// the line is dropped too, so that a gap in the log is never unmarked. With nil, put writes only
// the report.
func (o *logWriter) put(text []byte) {
	if o.missing > 0 && o.write(o.notice()) {
		o.missing = 0
	}
	if len(text) > 0 && (o.missing > 0 || !o.write(text)) {
		o.missing++
	}
}

// write writes text and reports whether it succeeded. If the previous write left a partial line, it
// terminates that line first.
func (o *logWriter) write(text []byte) bool {
	if o.cut {
		text = append([]byte("\n"), text...)
	}
	n, err := o.to.Write(text)
	if n > 0 {
		o.cut = text[n-1] != '\n'
	}
	return err == nil
}

// notice returns the log line that reports the number of dropped lines.
func (o *logWriter) notice() []byte {
	var line bytes.Buffer
	o.logger(&line).Warn(fmt.Sprintf("%d lines of the log were lost", o.missing))
	return line.Bytes()
}
