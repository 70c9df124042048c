package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
)

// reader is somebody who reads a log: slowly, in part, or not at all.
type reader struct {
	mu     sync.Mutex
	heard  bytes.Buffer
	takes  func(p []byte) (int, error) // nil: everything
	blocks chan struct{}               // nil: never; a write waits until it is closed
}

func (r *reader) Write(p []byte) (int, error) {
	if r.blocks != nil {
		<-r.blocks
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	n, err := len(p), error(nil)
	if r.takes != nil {
		n, err = r.takes(p)
	}
	r.heard.Write(p[:n])
	return n, err
}

func (r *reader) accept(takes func(p []byte) (int, error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.takes = takes
}

// TestLogNobodyTakes: whoever says something goes on while the reader stands still. What did not fit is counted, and told
// of at the place where it is missing.
func TestLogNobodyTakes(t *testing.T) {
	r := &reader{blocks: make(chan struct{})}
	o := newLogWriter(r, "text")
	line := []byte(strings.Repeat("x", 1023) + "\n")
	const more = 5
	for range logWriterBytesMax/len(line) + more {
		if n, err := o.Write(line); n != len(line) || err != nil {
			t.Fatalf("a write says %d, %v", n, err)
		}
	}
	close(r.blocks)
	o.close()
	heard := r.heard.String()
	if n := strings.Count(heard, string(line)); n != logWriterBytesMax/len(line) {
		t.Errorf("%d lines came out, %d fit", n, logWriterBytesMax/len(line))
	}
	if !strings.HasSuffix(heard, fmt.Sprintf(" %d lines of the log were lost\n", more)) {
		t.Errorf("the end is %q", heard[len(heard)-200:])
	}
}

// TestLogWithoutSpace: a file that takes half a line, then nothing, and then has space again.
func TestLogWithoutSpace(t *testing.T) {
	r := &reader{}
	full := errors.New("no space left")
	refused := make(chan struct{})
	r.takes = func(p []byte) (int, error) {
		r.takes = func([]byte) (int, error) {
			close(refused)
			return 0, full
		}
		return len(p) / 2, full
	}
	o := newLogWriter(r, "json")
	o.report("one")
	o.report("two")
	<-refused // the notice about "one"; "two" is not tried before that is out
	r.accept(nil)
	o.report("three")
	o.close()
	lines := strings.Split(strings.TrimSpace(r.heard.String()), "\n")
	if len(lines) != 3 || !strings.Contains(lines[1], `"2 lines of the log were lost"`) || !strings.Contains(lines[2], `"@message":"three"`) {
		t.Errorf("the file holds %q", lines)
	}
}

// TestLastWords: what was said before the end gets out, and nobody waits for ever for it.
func TestLastWords(t *testing.T) {
	r := &reader{}
	o := newLogWriter(r, "text")
	o.report("one\n two")
	o.close()
	o.report("too late")
	if got := r.heard.String(); got != "kvd: one two\n" {
		t.Errorf("heard %q", got)
	}
	stuck := &reader{blocks: make(chan struct{})}
	o = newLogWriter(stuck, "text")
	o.report("hello")
	o.close() // returns although nothing is read
	close(stuck.blocks)
	<-o.queue.Done()
}
