package mux

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &conn{}
		read := func(bytes int, unread bool) time.Duration {
			c.backlog.read(bytes, func() bool { return unread })
			time.Sleep(time.Second)
			return Backlog(localAddr{conn: c})
		}
		for i, step := range []struct {
			bytes  int
			unread bool
			want   time.Duration
		}{
			{100, true, 0}, // too little to check the socket
			{backlogCheckBytes, true, time.Second},
			{100, true, 2 * time.Second},
			{100, false, 0},
			{backlogCheckBytes, true, time.Second},
			{backlogBytesMax / 2, true, 2 * time.Second},
			{backlogBytesMax / 2, true, 2 * time.Second}, // a fast stream is never empty, and yet waits little
		} {
			if got := read(step.bytes, step.unread); got != step.want {
				t.Errorf("step %d: got %v, want %v", i, got, step.want)
			}
		}
	})
}
