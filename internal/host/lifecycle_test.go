package host

import (
	"bytes"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/lifecycle"
)

// logFunc passes each line of a log to a function.
type logFunc func(line []byte)

func (f logFunc) Write(line []byte) (int, error) {
	f(line)
	return len(line), nil
}

// TestTasksLogWithoutTheLock checks that a log whose reader has stalled cannot stop the delivery of
// messages, which needs life.mu.
func TestTasksLogWithoutTheLock(t *testing.T) {
	var h *Host
	lines := 0
	log := hclog.New(&hclog.LoggerOptions{Output: logFunc(func(line []byte) {
		if !bytes.Contains(line, []byte("old copy")) {
			return
		}
		lines++
		if !h.life.mu.TryLock() {
			t.Error("the lock is held while the log is written")
			return
		}
		h.life.mu.Unlock()
	})})
	h, err := Open(Options{Data: t.TempDir(), Listen: "127.0.0.1:0", Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.decide(func(p *lifecycle.Process) { p.RolledBack(2) })
	if lines != 1 {
		t.Errorf("logged %d lines", lines)
	}
}
