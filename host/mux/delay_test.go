package mux

import (
	"io"
	"strings"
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
