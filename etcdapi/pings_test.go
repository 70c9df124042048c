package etcdapi

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/benchmark/latency"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// writeRecorder is a connection that records each call of Write.
type writeRecorder struct {
	net.Conn
	writes []string
}

func (r *writeRecorder) Write(b []byte) (int, error) {
	r.writes = append(r.writes, string(b))
	return len(b), nil
}

func frame(kind, flags byte, payload string) string {
	n := len(payload)
	return string([]byte{byte(n >> 16), byte(n >> 8), byte(n), kind, flags, 0, 0, 0, 1}) + payload
}

func TestAcksWaitWhileLittleIsSent(t *testing.T) {
	const ack = estimatorAck
	keepalive, half := ack[:9]+strings.Repeat("\x00", 8), frame(0, 0, strings.Repeat("x", unackedBytesMax/2))
	a, value, begun, ended := frame(0, 0, "a"), frame(0, 0, ack), frame(1, 0, "h"), frame(9, 4, "h")
	for name, c := range map[string]struct{ in, now, later []string }{
		"small responses":     {in: []string{ack, a, a + a}, now: []string{a, a + a}, later: []string{ack}},
		"large responses":     {in: []string{ack, half, half, half, ack}, now: []string{half, ack, half, half, ack}},
		"two pings":           {in: []string{ack, ack}, now: []string{ack}, later: []string{ack}},
		"a keepalive":         {in: []string{keepalive}, now: []string{keepalive}},
		"a part of a frame":   {in: []string{ack, a[:4], a[4:]}, now: []string{ack, a[:4], a[4:]}},
		"continued headers":   {in: []string{ack, begun, ended}, now: []string{ack, begun, ended}},
		"a value like an ack": {in: []string{value[:9], ack, a}, now: []string{value[:9], ack, a}},
	} {
		synctest.Test(t, func(t *testing.T) {
			out := &writeRecorder{}
			conn := &ackDelayer{Conn: out}
			expect := func(want []string) {
				conn.mu.Lock()
				defer conn.mu.Unlock()
				if !slices.Equal(out.writes, want) {
					t.Errorf("%s: wrote %.40q, want %.40q", name, out.writes, want)
				}
				out.writes = nil
			}
			for range 2 {
				for _, b := range c.in {
					if n, err := conn.Write([]byte(b)); n != len(b) || err != nil {
						t.Fatalf("%s: wrote %d of %d bytes: %v", name, n, len(b), err)
					}
				}
				expect(c.now)
				time.Sleep(2 * ackDelayMax)
				expect(c.later)
			}
		})
	}
}

func TestFrameTrackerFindsBoundaries(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var stream []byte
	ends := map[int]bool{0: true}
	for range 2000 {
		stream = append(stream, frame(0, 0, strings.Repeat("\x01", rng.IntN(1<<rng.IntN(18))))...)
		ends[len(stream)] = true
	}
	var tracker frameTracker
	for at := 0; at < len(stream); {
		n := min(rng.IntN(40), len(stream)-at)
		tracker.advance(stream[at : at+n])
		if at += n; tracker.between() != ends[at] {
			t.Fatalf("after %d bytes: between is %v", at, !ends[at])
		}
	}
}

// FuzzFrameTracker checks that the tracker's state does not depend on how a stream is divided into writes.
func FuzzFrameTracker(f *testing.F) {
	f.Add([]byte(frame(1, 0, "h")+frame(9, 4, "")+frame(0, 0, estimatorAck)+estimatorAck), uint8(9))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var chunked, bytewise frameTracker
		for chunk := range slices.Chunk(stream, int(size)+1) {
			chunked.advance(chunk)
			for b := range slices.Chunk(chunk, 1) {
				bytewise.advance(b)
			}
			if chunked != bytewise || chunked.payload < 0 {
				t.Fatalf("the state is %+v, and %+v after single bytes", chunked, bytewise)
			}
		}
	})
}

// pingCounter counts the estimator's pings that a client writes.
type pingCounter struct {
	net.Conn
	pings *atomic.Int64
}

func (c pingCounter) Write(b []byte) (int, error) {
	c.pings.Add(int64(strings.Count(string(b), estimatorAck[9:])))
	return c.Conn.Write(b)
}

// fetchSizes requests responses of the given sizes with grpc-go's client, over a simulated network. It
// returns the number of pings, and the simulated time.
func fetchSizes(t *testing.T, creds credentials.TransportCredentials, oneWay time.Duration, sizes []int) (_ int64, took time.Duration) {
	var pings atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		network, listener := &latency.Network{Latency: oneWay}, bufconn.Listen(32<<20)
		server := grpc.NewServer(grpc.Creds(creds), grpc.InitialWindowSize(windowBytes), grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
			var size wrapperspb.Int64Value
			if err := s.RecvMsg(&size); err != nil {
				return err
			}
			time.Sleep(time.Millisecond)
			return s.SendMsg(wrapperspb.Bytes(make([]byte, size.Value)))
		}))
		go func() { _ = server.Serve(network.Listener(listener)) }()
		defer time.Sleep(time.Second) // until the simulated network is empty
		defer server.Stop()
		conn, err := grpc.NewClient("passthrough:simulated", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			c, err := listener.DialContext(ctx)
			if err == nil {
				c, err = network.Conn(c)
			}
			return pingCounter{c, &pings}, err
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		start := time.Now()
		for _, size := range sizes {
			if err := conn.Invoke(t.Context(), "/test/Fetch", wrapperspb.Int64(int64(size)), new(wrapperspb.BytesValue)); err != nil {
				t.Fatal(err)
			}
		}
		took = time.Since(start)
	})
	return pings.Load(), took
}

// TestDelayedAcksWithGRPC fails if grpc-go changes its ping, or its use of the acknowledgment.
func TestDelayedAcksWithGRPC(t *testing.T) {
	plain, small := insecure.NewCredentials(), slices.Repeat([]int{100}, 200)
	if pings, _ := fetchSizes(t, delayAcks{plain}, 0, small); pings == 0 || pings > 10 {
		t.Errorf("%d small responses caused %d pings", len(small), pings)
	}
	large := slices.Repeat([]int{3 << 20}, 5)
	for _, oneWay := range []time.Duration{time.Millisecond, 25 * time.Millisecond} {
		for _, sizes := range [][]int{large, slices.Concat(small[:20], large), slices.Concat([]int{200 << 10}, small[:40], large)} {
			_, without := fetchSizes(t, plain, oneWay, sizes)
			_, with := fetchSizes(t, delayAcks{plain}, oneWay, sizes)
			t.Log(with, without)
			if with > without*5/4 {
				t.Errorf("%d responses at a distance of %v took %v of simulated time, and %v with prompt acknowledgments", len(sizes), oneWay, with, without)
			}
		}
	}
}
