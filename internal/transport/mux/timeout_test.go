package mux

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutFollowsRecentDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d delays
		for _, x := range []struct {
			name        string
			pause, slow time.Duration // the delay is observed after the timeout has begun
			want        time.Duration
		}{
			{"calm", 0, 0, sniffTimeout},
			{"a slow handshake", 0, 3 * time.Second, sniffTimeout + 3*time.Second*delayFactor},
			{"soon after it", 0, 0, sniffTimeout + 3*time.Second*delayFactor},
			{"a very slow one", 0, time.Hour, timeoutMax},
			{"calm again", 2 * delayWindow, 0, sniffTimeout},
		} {
			time.Sleep(x.pause)
			began, expired := time.Now(), make(chan struct{})
			d.after(sniffTimeout, func() { close(expired) })
			time.Sleep(time.Second)
			d.observe(x.slow)
			<-expired
			if took := time.Since(began); took != x.want {
				t.Errorf("%s: the timeout was %v, want %v", x.name, took, x.want)
			}
		}
	})
}

func TestGracefulCloseKeepsConnections(t *testing.T) {
	serving, stopped := make(chan struct{}), make(chan struct{})
	l, dial := local(t, Protocols{"MINE": {ConnsMax: 1, Serve: func(c net.Conn) {
		close(serving)
		<-stopped
		sendRefusal(c, "done")
	}}}, Options{})
	served, stalled := dial("MINE"), dial("PRI *")
	<-serving
	_ = accept(t, l).SetDeadline(time.Now().Add(time.Hour)) // as gRPC does until it has the preface
	if err := l.Graceful().Close(); err != nil {
		t.Fatal(err)
	}
	lastWords(t, stalled)
	close(stopped)
	if got := lastWords(t, served); got != "done" {
		t.Errorf("a connection that was being served heard %q", got)
	}
	if _, err := l.Accept(); err == nil {
		t.Error("it still accepts")
	}
}
