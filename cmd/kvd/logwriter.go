package main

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
	// logWriterBytesMax bounds what waits for whoever reads the log.
	logWriterBytesMax = 1 << 20
	// logDrainTimeout is how long the end of the process waits for the last lines to get out.
	logDrainTimeout = time.Second
)

// logWriter writes the log of kvd start to standard error. Whoever logs never waits: one goroutine
// writes, and the reader of the log may be slow, hang or be gone. Lines that do not fit into the queue are counted, and
// the log says how many were lost as soon as it can be written again. A panic does not go through the logWriter.
type logWriter struct {
	to     io.Writer
	format string // text or json

	mu     sync.Mutex
	more   *sync.Cond
	queue  []logChunk
	bytes  int // of the queue, and of what is being written
	lost   int // lines since the newest one in the queue
	closed bool
	ended  chan struct{} // closed when everything is written

	missing int  // belongs to the writing goroutine: lost lines that the log does not mention yet
	cut     bool // the last thing written ends in the middle of a line
}

// logChunk is one write, and how many lines were lost right before it.
type logChunk struct {
	text []byte
	lost int
}

// newLogWriter starts to write. From then on a pipe without a reader is an error of a write and
// not the end of the process.
func newLogWriter(to io.Writer, format string) *logWriter {
	signal.Ignore(syscall.SIGPIPE)
	o := &logWriter{to: to, format: format, ended: make(chan struct{})}
	o.more = sync.NewCond(&o.mu)
	go o.run()
	return o
}

// Write takes lines. It never waits and never fails.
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

// logger writes what the process itself has to say to w, whatever the log level is.
func (o *logWriter) logger(w io.Writer) hclog.Logger {
	return newLogger(&config{logFormat: o.format, logLevel: "info"}, w)
}

// say says one sentence in the name of the process.
func (o *logWriter) report(message string) {
	message = strings.Join(strings.Fields(message), " ")
	if o.format == "json" {
		o.logger(o).Error(message)
		return
	}
	_, _ = io.WriteString(o, "kvd: "+message+"\n") // it never fails
}

// close waits until everything is written, or for as long as is bearable at the end of a process.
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

// run writes what was said, each saying in one write: lines of several processes that share a pipe
// stay whole.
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

// put writes one saying, after the news of what is missing before it.
func (o *logWriter) put(text []byte) {
	if o.missing > 0 && o.write(o.notice()) {
		o.missing = 0
	}
	if len(text) > 0 && (o.missing > 0 || !o.write(text)) {
		o.missing += linesIn(text)
	}
}

// next waits for something to write; false: that was all.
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

// write reports whether all of it was taken. What was cut short before is ended first.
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

// notice is the line that says how many lines are missing.
func (o *logWriter) notice() []byte {
	var line bytes.Buffer
	o.logger(&line).Warn(fmt.Sprintf("%d lines of the log were lost", o.missing))
	return line.Bytes()
}
