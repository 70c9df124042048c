package router

import (
	"net"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

func submitRead(t *testing.T, l *link) *ClientCall {
	t.Helper()
	c := newClientCall()
	c.end.at = time.Now().Add(time.Minute)
	if err := l.submit(c, &kv.Request{Partition: 2, Read: &kv.Read{Keys: []kv.Key{key}}}, time.Now(), 0); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestSlowNodeIsReached: requests are refused while a connection is slow to open, so that they can go
// elsewhere, and the first connection is kept until the node responds.
func TestSlowNodeIsReached(t *testing.T) {
	t.Parallel()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	go func() {
		for first := true; ; first = false {
			c, err := port.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			if !first {
				continue
			}
			time.AfterFunc(connectTimeout+connectMax/4, func() { _ = wire.NewPipe(c, 0).Send(wire.AppendHead(nil, 0)) })
		}
	}()
	r := New(Config{})
	defer r.Close()
	l, bad := r.link(linkKey{address: port.Addr().String()})
	if bad != nil {
		t.Fatal(bad)
	}
	if d := <-submitRead(t, l).delivered; d.how != refused {
		t.Errorf("the first request ended with %+v", d)
	}
	for end := time.Now().Add(time.Minute); !l.open(); time.Sleep(10 * time.Millisecond) {
		submitRead(t, l) // makes the link connect
		if time.Now().After(end) {
			t.Fatal("the node is never reached")
		}
	}
}

// TestSlowNodeGetsOneConnection checks that a precautionary refresh does not open a gRPC connection
// to a node that has not yet responded on the first connection, and that any other refresh does.
func TestSlowNodeGetsOneConnection(t *testing.T) {
	t.Parallel()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	r := New(Config{Seeds: []string{port.Addr().String()}})
	defer r.Close()
	l, bad := r.link(linkKey{address: port.Addr().String()})
	if bad != nil {
		t.Fatal(bad)
	}
	submitRead(t, l)
	first, err := port.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	f, _ := r.refresher.start(refreshKey{precaution: true})
	if <-f.done; f.err == nil || l.conn.GetState() != connectivity.Idle {
		t.Errorf("the refresh ended with %v, and the gRPC connection is %v", f.err, l.conn.GetState())
	}
	r.refresher.start(refreshKey{})
	second, err := port.Accept()
	if err != nil {
		t.Fatal(err)
	}
	second.Close()
}

func TestSilenceIsToleratedLongerAfterCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newIdleLink()
		for i, want := range []time.Duration{SilenceMax, 2 * SilenceMax, toleranceMax, toleranceMax, SilenceMax} {
			if i == 4 {
				time.Sleep(toleranceAge)
			}
			began, cut := time.Now(), make(chan struct{})
			heartbeat := l.begin(func() { close(cut) })
			c := submitRead(t, l)
			l.mu.Lock()
			c.at.until = c.end.at
			l.mu.Unlock()
			<-cut
			if took := time.Since(began); took <= want || took > want+checkEvery {
				t.Errorf("stream %d was cut after %v, want %v", i, took, want)
			}
			heartbeat.Stop()
			l.fail(errNoResponse)
		}
	})
}

// TestDrainedStreamLeavesNoDoubt: a request that crosses the node's last frame counts as refused.
func TestDrainedStreamLeavesNoDoubt(t *testing.T) {
	for what, want := range map[string]attemptResult{Drained: refused, "": lost} {
		l := newIdleLink()
		c := submitRead(t, l)
		l.queue.take() // it is sent
		last, _ := wire.OpenBatch(wire.AppendError(wire.AppendHead(nil, 0), 0, &kv.Error{Kind: kv.Unavailable, What: what}))
		_, why := l.takePending(&last, nil)
		l.fail(why)
		if d := <-c.delivered; d.how != want {
			t.Errorf("after an error marked %q the request's fate is %d, want %d", what, d.how, want)
		}
		l.close()
	}
}

// TestSlowSeedIsReached: the delay stands for a slow name server, or a name whose first IP address is dead.
func TestSlowSeedIsReached(t *testing.T) {
	t.Parallel()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	seed := port.Addr().String()
	r := New(Config{Seeds: []string{seed}})
	defer r.Close()
	l, bad := r.link(linkKey{address: seed})
	if bad != nil {
		t.Fatal(bad)
	}
	slow := &httptrace.ClientTrace{ConnectStart: func(string, string) { time.Sleep(connectTimeout + connectMax/4) }}
	conn, err := l.connectGRPC(httptrace.WithClientTrace(t.Context(), slow), seed)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}
