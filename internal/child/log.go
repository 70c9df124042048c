package child

import (
	"bytes"
	"os"
	"strings"
)

// logWriter copies a process's standard error to its log file and reports the first ready line.
type logWriter struct {
	file   *os.File
	serves func(line string) bool
	ready  chan<- string // capacity 1; nil after the ready line was sent
	line   []byte        // incomplete last line
}

// Write implements io.Writer. It never fails, because an error would close the process's standard
// error.
func (w *logWriter) Write(b []byte) (int, error) {
	_, _ = w.file.Write(b)
	for rest := b; w.ready != nil; {
		part, after, whole := bytes.Cut(rest, []byte("\n"))
		w.line = append(w.line, part...)
		if !whole {
			break
		}
		if line := string(w.line); w.serves(line) {
			w.ready <- strings.TrimSpace(line)
			w.ready = nil
		}
		w.line = w.line[:0]
		rest = after
	}
	return len(b), nil
}
