package daemon

import (
	"bytes"
	"fmt"
	"io"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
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

	mu     sync.Mutex
	more   *sync.Cond
	queue  []logChunk
	bytes  int // size of the queue plus the chunk being written
	lost   int // lines dropped since the last queued chunk
	closed bool
	ended  chan struct{} // closed when the writing goroutine exits

	missing int  // dropped lines not yet reported; owned by the writing goroutine
	cut     bool // the last write ended in the middle of a line
}

// logChunk holds the data of one Write call, and the number of lines dropped just before it.
type logChunk struct {
	text []byte
	lost int
}

// newLogWriter starts the writing goroutine. It also ignores SIGPIPE, so that a closed pipe fails
// the write instead of terminating the process.
func newLogWriter(to io.Writer, format string) *logWriter {
	signal.Ignore(syscall.SIGPIPE)
	o := &logWriter{to: to, format: format, ended: make(chan struct{})}
	o.more = sync.NewCond(&o.mu)
	go o.run()
	return o
}

// Write queues log lines, or drops them if the queue is full. It never blocks and never fails.
func (o *logWriter) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer o.more.Signal()
	if o.closed || o.bytes+len(p) > logWriterBytesMax {
		o.lost += linesIn(p)
		return len(p), nil
	}
	o.queue = append(o.queue, logChunk{bytes.Clone(p), o.lost})
	o.bytes, o.lost = o.bytes+len(p), 0
	return len(p), nil
}

func linesIn(p []byte) int { return max(1, bytes.Count(p, []byte("\n"))) }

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
func (o *logWriter) close() {
	o.mu.Lock()
	o.closed = true
	o.more.Signal()
	o.mu.Unlock()
	select {
	case <-o.ended:
	case <-time.After(logDrainTimeout):
	}
}

// run is the writing goroutine. It writes each chunk with a single call, so that lines from
// processes that share a pipe are not interleaved.
func (o *logWriter) run() {
	defer close(o.ended)
	for {
		s, ok := o.next()
		o.missing += s.lost
		o.put(s.text)
		if !ok {
			return
		}
		o.mu.Lock()
		o.bytes -= len(s.text)
		o.mu.Unlock()
	}
}

// put writes one chunk, preceded by a report of any dropped lines.
func (o *logWriter) put(text []byte) {
	if o.missing > 0 && o.write(o.notice()) {
		o.missing = 0
	}
	if len(text) > 0 && (o.missing > 0 || !o.write(text)) {
		o.missing += linesIn(text)
	}
}

// next blocks until there is a chunk to write. It returns false once the writer is closed and the
// queue is empty.
func (o *logWriter) next() (logChunk, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) == 0 && o.lost == 0 && !o.closed {
		o.more.Wait()
	}
	if len(o.queue) == 0 {
		s := logChunk{lost: o.lost}
		o.lost = 0
		return s, !o.closed
	}
	s := o.queue[0]
	o.queue[0] = logChunk{}
	o.queue = o.queue[1:]
	return s, true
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
