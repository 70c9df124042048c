// Package socket makes the reads and writes of TCP connections cheaper.
//
// Go treats every system call as one that may block. Entering one wakes the runtime's monitor thread,
// which hands the caller's processor to another thread if the call takes more than 20 µs. A write
// often takes that long, although the socket never blocks. The resulting thread switches cost more
// than the call itself, so this package makes short calls without notifying the scheduler.
//
// It is meant for nodes only. The monitor also preempts goroutines, and after an idle period it sleeps
// until the next system call or timer. A node has a timer every 10 ms, but a client may have none.
package socket

import "net"

// Listener returns a listener that passes the connections of l through Wrap.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Wrap(c), err
}
