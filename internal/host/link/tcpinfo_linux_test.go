package link

import (
	"io"
	"math"
	"net"
	"testing"

	"github.com/kvd-db/kvd/internal/transport/route"
)

// TestStalledReaderLosesNoSegments shows L134. The kernel acknowledges the heartbeats that a busy process
// has not read yet.
func TestStalledReaderLosesNoSegments(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	sender, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	receiver, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer receiver.Close()
	const frames = 200
	for range frames {
		if _, err := sender.Write(keepalive); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := io.CopyN(io.Discard, receiver, int64(frames*len(keepalive))); err != nil {
		t.Fatal(err)
	}
	// One needless retransmission may not have been reported as a duplicate yet.
	if info, ok := readTCPInfo(sender); !ok || info.sent == 0 || info.lost > 1 {
		t.Errorf("the kernel reports %+v: %v", info, ok)
	}
}

func TestSegmentCountersWrapAndFall(t *testing.T) {
	earlier := tcpInfo{sent: math.MaxUint32 - 4, lost: 3}
	if got, want := (tcpInfo{sent: 5, lost: 2}).since(earlier), (route.Segments{Sent: 10, Lost: -1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
