package wire

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// oddMeter admits frames of odd length.
type oddMeter struct{}

func (oddMeter) Admit(bytes int, _ time.Duration, _ kv.PartitionID) bool { return bytes%2 == 1 }
func (oddMeter) Received(int, int, time.Duration) bool                   { return true }

// readerConn is a connection that only reads.
type readerConn struct {
	net.Conn
	from io.Reader
}

func (c readerConn) Read(b []byte) (int, error) { return c.from.Read(b) }

// checkMetered reads a batch in pieces, and compares them with the batch read as a whole.
func checkMetered(t *testing.T, batch []byte) {
	const long = 64
	sent := append(binary.BigEndian.AppendUint32(nil, uint32(len(batch))), batch...)
	p := NewPipe(readerConn{from: bytes.NewReader(sent)}, 0)
	whole, bad := OpenBatch(batch)
	for {
		piece, err := p.Recv(long, oddMeter{})
		got, damaged := OpenBatch(piece)
		for err == nil && damaged == nil {
			f, ok := got.Next()
			if damaged = got.Err(); !ok {
				break
			}
			want, _ := whole.Next()
			skipped := len(f.Body) == 0 && len(want.Body) > long-frameHeadMax
			if f.ID != want.ID || f.Type != want.Type || got.Observed != whole.Observed || !skipped && !bytes.Equal(f.Body, want.Body) {
				t.Fatalf("got %v, want %v", f, want)
			}
		}
		if err == nil && damaged == nil {
			continue
		}
		left := 0
		for _, ok := whole.Next(); ok; _, ok = whole.Next() {
			left++
		}
		if intact := bad == nil && whole.Err() == nil; intact != (err == io.EOF) || intact && left > 0 {
			t.Fatalf("the pipe ends with %v and %d frames left; the batch has %v, %v", err, left, bad, whole.Err())
		}
		return
	}
}

func FuzzRecvMetered(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		b := AppendHead(nil, 7)
		for id := range random.Uint64N(12) {
			body := bytes.Repeat([]byte{byte(id)}, random.IntN(120))
			b = endFrame(append(beginFrame(b, FrameRequest, id<<(5*id)), body...), len(b))
		}
		f.Add(b)
		f.Add(b[:random.IntN(len(b))])
	}
	f.Fuzz(checkMetered)
}
