package socket

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// connect returns both ends of a connection. The send buffer of a is small, so that writes are partial.
func connect(t *testing.T) (a, b net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if a, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	if b, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	if err := a.(*net.TCPConn).SetWriteBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	return Wrap(a), Wrap(b)
}

func TestBytesArriveInOrder(t *testing.T) {
	a, b := connect(t)
	sent := make([]byte, 32<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	// Sizes range from 0 to 1 MiB, on both sides of the limit for direct calls.
	size := func(r *rand.Rand) int { return r.IntN(1<<r.IntN(21) + 1) }
	done := make(chan error, 1)
	go func() {
		var err error
		r := rand.New(rand.NewPCG(1, 1))
		for left := sent; len(left) > 0 && err == nil; {
			n := min(size(r), len(left))
			if p, ok := a.(interface{ WritePair(_, _ []byte) error }); ok && n%2 == 0 {
				cut := r.IntN(n + 1)
				err = p.WritePair(left[:cut], left[cut:n])
			} else {
				n, err = a.Write(left[:n])
			}
			left = left[n:]
		}
		done <- errors.Join(err, a.Close())
	}()
	var got []byte
	var err error
	for r, buf := rand.New(rand.NewPCG(2, 2)), make([]byte, 1<<20); err == nil; {
		var n int
		n, err = b.Read(buf[:size(r)])
		got = append(got, buf[:n]...)
	}
	if err != io.EOF || !bytes.Equal(got, sent) {
		t.Fatalf("received %d of %d bytes, equal %v, error %v", len(got), len(sent), bytes.Equal(got, sent), err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Callers tell timeouts, resets and closed connections apart, so the errors must be those of net.
func TestErrors(t *testing.T) {
	check := func(err error, op string, want error) {
		t.Helper()
		if e, ok := err.(*net.OpError); !ok || e.Op != op || !errors.Is(err, want) || e.Timeout() != (want == os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a %s error that wraps %v", err, op, want)
		}
	}
	a, b := connect(t)
	buf := make([]byte, 100<<10)
	_ = a.SetDeadline(time.Now().Add(20 * time.Millisecond))
	var err error
	for err == nil {
		_, err = a.Write(buf)
	}
	check(err, "write", os.ErrDeadlineExceeded)
	_, err = a.Read(buf)
	check(err, "read", os.ErrDeadlineExceeded)

	_ = a.SetDeadline(time.Time{})
	_ = b.Close() // unread data makes this a reset
	_, err = a.Read(buf)
	check(err, "read", syscall.ECONNRESET)
	_, err = a.Write(buf)
	check(err, "write", syscall.EPIPE)

	a, _ = connect(t)
	defer time.AfterFunc(10*time.Millisecond, func() { _ = a.Close() }).Stop()
	_, err = a.Read(buf)
	check(err, "read", net.ErrClosed)
}
