package etcdapi

import (
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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

func TestAcksTravelWithResponses(t *testing.T) {
	const ack = estimatorAck
	keepalive, large := ack[:9]+strings.Repeat("\x00", 8), strings.Repeat("x", joinedBytesMax+1)
	for name, c := range map[string]struct{ in, now, later []string }{
		"a response":       {in: []string{ack, "a", "b"}, now: []string{ack + "a", "b"}},
		"a large response": {in: []string{ack, large, ack, large[1:]}, now: []string{ack, large, ack + large[1:]}},
		"no response":      {in: []string{ack, "a", ack}, now: []string{ack + "a"}, later: []string{ack}},
		"two pings":        {in: []string{ack, ack}, now: []string{ack + ack}},
		"a keepalive":      {in: []string{keepalive}, now: []string{keepalive}},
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
