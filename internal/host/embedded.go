package host

import (
	"context"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Incarnation returns the number of the node's latest run.
func (h *Host) Incarnation() uint64 { return h.dir.Current().Incarnation }

// portless reports whether the node is reached only from inside its process.
func (o *Options) portless() bool { return o.Embedded && o.Listen == "" }

// listenInProcess gives a node without a port its listener. Other nodes could not reach such a node,
// so it must be the only one of its cluster.
func (h *Host) listenInProcess() error {
	s := h.dir.Current()
	nodes := s.Peers
	if s.Forming() {
		nodes = s.Founders
	}
	i := slices.IndexFunc(nodes, func(n kv.NodeInfo) bool {
		return n.ID != s.Node && n.Nonce != s.Nonce && !n.Replaced
	})
	if i >= 0 {
		return kv.Errorf(kv.Invalid,
			"the data directory %s belongs to a cluster with other nodes, such as %s; connect to that cluster, or add the options listen and join",
			h.dir.Path(), nodes[i].Address)
	}
	h.net.listener = &pairListener{accepted: make(chan net.Conn), closed: make(chan struct{})}
	return nil
}

// InProcess returns the function that connects to an embedded node without a port. It returns nil
// for any other node.
func (h *Host) InProcess() certs.Connect {
	if l, ok := h.net.listener.(*pairListener); ok {
		return l.connect
	}
	return nil
}

// pairListener accepts one end of each socket pair that connect creates. Unlike net.Pipe, a socket
// pair has buffers, so both ends may write first. It has no name by which a process could reach it.
type pairListener struct {
	accepted chan net.Conn
	closed   chan struct{}
	closing  sync.Once
}

func (l *pairListener) connect(ctx context.Context, _ string) (net.Conn, error) {
	near, far, err := socketPair()
	if err != nil {
		return nil, err
	}
	select {
	case l.accepted <- far:
		return near, nil
	case <-l.closed:
		err = net.ErrClosed
	case <-ctx.Done():
		err = ctx.Err()
	}
	_ = near.Close()
	_ = far.Close()
	return nil, err
}

func socketPair() (near, far net.Conn, err error) {
	syscall.ForkLock.RLock() // no child process may inherit the original descriptors
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	a, b := os.NewFile(uintptr(fds[0]), "client"), os.NewFile(uintptr(fds[1]), "node")
	defer a.Close()
	defer b.Close()
	if near, err = net.FileConn(a); err != nil {
		return nil, nil, err
	}
	if far, err = net.FileConn(b); err != nil {
		_ = near.Close()
		return nil, nil, err
	}
	return near, far, nil
}

// Accept implements net.Listener.
func (l *pairListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener. The registry stores this address, and a later start with a port
// looks for a duplicate there. Nothing can listen on port 0.
func (l *pairListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// Close implements net.Listener.
func (l *pairListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

// Halt ends a node's event loops, and with them its heartbeats and responses, and closes its ports.
// It takes the place of exiting the process. It never waits for the disk, and may be called while
// Start or Close is blocked. Close must still be called.
func (h *Host) Halt() {
	h.draining.Store(true)
	if r := h.running.Load(); r != nil {
		for _, l := range r.loops {
			l.inbox.close()
		}
	}
	_ = h.net.listener.Close()
	if h.net.admin != nil {
		_ = h.net.admin.Close()
	}
}

// abandoned reports whether the node has failed in a process that keeps running. Close then leaves
// the data as a crash would, and keeps the directory locked: goroutines that are blocked in the
// engine may still have writes in flight.
func (h *Host) abandoned() bool {
	select {
	case <-h.failed:
		return h.options.Embedded
	default:
		return false
	}
}

// abandonedDirs has the data directories of abandoned nodes as keys, so that the garbage collector
// does not release their locks.
var abandonedDirs sync.Map
