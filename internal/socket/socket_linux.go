//go:build !race

package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// shortBytes is the most that one direct call transfers. The garbage collector cannot stop a thread
// during such a call, so larger transfers take the usual path. It covers the largest read buffer
// of a link or a gRPC connection.
const shortBytes = 256 << 10

// Wrap returns a connection that behaves like c. If c is a *net.TCPConn, it has all of its methods.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	w := &conn{TCPConn: tcp, raw: raw}
	w.in.try, w.out.try = w.in.read, w.out.write
	return w
}

type conn struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the state of a connection's current read or write.
type transfer struct {
	mu         sync.Mutex
	try        func(fd uintptr) (done bool) // bound once, because a closure per call would be allocated
	head, body []byte                       // what is left to transfer; a read uses only body
	n          int
	errno      syscall.Errno
}

func (t *transfer) read(fd uintptr) (done bool) {
	for {
		n, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&t.body[0])), uintptr(len(t.body)))
		switch errno {
		case 0:
			t.n = int(n)
			return true
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			t.errno = errno
			return true
		}
	}
}

func (t *transfer) write(fd uintptr) (done bool) {
	for len(t.head)+len(t.body) > 0 {
		parts := [2]syscall.Iovec{{Base: unsafe.SliceData(t.head)}, {Base: unsafe.SliceData(t.body)}}
		parts[0].SetLen(len(t.head))
		parts[1].SetLen(len(t.body))
		written, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&parts)), uintptr(len(parts)))
		switch errno {
		case 0:
			n := int(written)
			ofHead := min(n, len(t.head))
			t.head, t.body, t.n = t.head[ofHead:], t.body[n-ofHead:], t.n+n
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			t.errno = errno
			return true
		}
	}
	return true
}

// finish resets t and returns its result, with the error that package net would return.
func (c *conn) finish(t *transfer, op string, err error) (int, error) {
	n, errno := t.n, t.errno
	t.head, t.body, t.n, t.errno = nil, nil, 0, 0
	if errno != 0 {
		err = os.NewSyscallError(op, errno)
	} else if err = errors.Unwrap(err); err == nil {
		return n, nil
	}
	return n, &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > shortBytes {
		return c.TCPConn.Read(b)
	}
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.in.body = b
	n, err := c.finish(&c.in, "read", c.raw.Read(c.in.try))
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) { return c.write(nil, b) }

// WritePair writes head and body with one system call.
func (c *conn) WritePair(head, body []byte) error {
	_, err := c.write(head, body)
	return err
}

func (c *conn) write(head, body []byte) (int, error) {
	if len(head)+len(body) > shortBytes {
		n, err := (&net.Buffers{head, body}).WriteTo(c.TCPConn)
		return int(n), err
	}
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.head, c.out.body = head, body
	return c.finish(&c.out, "write", c.raw.Write(c.out.try))
}
