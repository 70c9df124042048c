package mux

import (
	"bytes"
	"crypto/tls"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// Entries of HPACK's static table.
const hpackGET, hpackPOST, hpackRoot, hpackHTTPS = 0x82, 0x83, 0x84, 0x87

const burstRequests = 100

// burst sends requests in one write, and returns how many get a status before the connection closes.
// With a window of 0, no response can end.
func (p mixedPort) burst(t *testing.T, method, window byte, bodyFrames int) (responses int) {
	c, err := tls.Dial("tcp", p.Addr().String(), p.config)
	check(t, err)
	defer c.Close()
	out := bytes.NewBufferString(http2.ClientPreface)
	frames := http2.NewFramer(out, c)
	check(t, frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(window)}))
	for id := uint32(1); id < 2*burstRequests; id += 2 {
		check(t, frames.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: []byte{method, hpackRoot, hpackHTTPS}, EndHeaders: true}))
		for range bodyFrames {
			check(t, frames.WriteData(id, false, make([]byte, frameBytesMax)))
		}
	}
	go func() { _, _ = out.WriteTo(c) }() // ends when c closes
	for responses < burstRequests {
		frame, err := frames.ReadFrame()
		if err != nil {
			break
		}
		if frame.Header().Type == http2.FrameHeaders {
			responses++
		}
	}
	return responses
}

func TestBurstsBeforeAuthentication(t *testing.T) {
	for name, c := range map[string]struct {
		admit                   bool
		window                  byte
		bodyFrames, least, most int
	}{
		"unread":   {most: gateRequestsMax + 1},
		"bodies":   {bodyFrames: 3, most: 2},
		"read":     {window: 1, least: burstRequests, most: burstRequests},
		"admitted": {admit: true, bodyFrames: 1, least: burstRequests, most: burstRequests},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := openMixedWith(t, false, func(w http.ResponseWriter, r *http.Request) {
				if c.admit {
					Admit(ConnOf(r).RemoteAddr(), false)
				}
				_, _ = w.Write([]byte("x"))
			})
			if n := p.burst(t, hpackPOST, c.window, c.bodyFrames); n < max(c.least, 1) || n > c.most {
				t.Errorf("%d requests were served, want %d to %d", n, max(c.least, 1), c.most)
			}
		})
	}
}

// On a port with its own security, every connection is known, although nobody has authenticated.
func TestProbesOfAKnownConnectionTakeTurns(t *testing.T) {
	var running atomic.Int32
	var exceeded atomic.Bool
	p := openMixedWith(t, true, func(http.ResponseWriter, *http.Request) {
		defer running.Add(-1)
		if running.Add(1) > mixedProbesMax {
			exceeded.Store(true)
		}
		time.Sleep(5 * time.Millisecond)
	})
	if n := p.burst(t, hpackGET, 1, 0); n != burstRequests || exceeded.Load() {
		t.Errorf("%d probes were served; more than %d at once: %t", n, mixedProbesMax, exceeded.Load())
	}
}
