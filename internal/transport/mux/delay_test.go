package mux

import (
	"io"
	"strings"
	"sync"
	"testing"
)

func TestDelayRead(t *testing.T) {
	l, dial := local(t, nil, Options{})
	sent := "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + strings.Repeat("x", 2*delayedReadBytes)
	dial(sent)
	c, waits := accept(t, l), 0
	wait := func() { waits++ }
	DelayRead(c.LocalAddr(), wait)
	DelayRead(c.LocalAddr(), wait)
	if waits != 0 {
		t.Error("DelayRead has waited")
	}
	got := make([]byte, len(sent))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != sent || waits != 2 {
		t.Errorf("read %.30q after %d waits: %v", got, waits, err)
	}
	DelayRead(c.LocalAddr(), wait)
	_ = c.Close()
	if _, err := c.Read(got); err == nil || waits != 2 {
		t.Errorf("a closed connection returned %v after %d waits", err, waits)
	}
}

// The waits come from other goroutines, as those of HTTP handlers do.
func TestBacklogOfWaitsIsSpreadOverReads(t *testing.T) {
	b, waits := make([]byte, 2*delayedReadBytes), 0
	c := &conn{first: make([]byte, 2*len(b))}
	var handlers sync.WaitGroup
	for range readWaitsMax + 1 {
		handlers.Go(func() { DelayRead(localAddr{conn: c}, func() { waits++ }) })
	}
	handlers.Wait()
	for _, want := range []struct{ waits, bytes int }{{readWaitsMax, backlogReadBytes}, {1, delayedReadBytes}, {0, len(b)}} {
		waits = 0
		if n, err := c.Read(b); err != nil || n != want.bytes || waits != want.waits {
			t.Errorf("read %d bytes after %d waits, want %+v: %v", n, waits, want, err)
		}
	}
}
