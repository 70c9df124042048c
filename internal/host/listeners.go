package host

import (
	"errors"
	"net"
	"sync"

	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

// listenOnAll binds the addresses, and returns one listener for all of them. Its Addr is that of
// the first.
func listenOnAll(addresses []string) (net.Listener, error) {
	j := &joinedListener{accepted: make(chan acceptResult), closed: make(chan struct{})}
	for _, a := range addresses {
		l, err := dial.Listen(a)
		if err != nil {
			_ = j.Close()
			return nil, kv.Errorf(kv.Unavailable,
				"cannot listen on %s: %v; stop the process that uses the address, or choose another with --listen", a, err)
		}
		j.all = append(j.all, l)
	}
	if len(j.all) == 1 {
		return j.all[0], nil
	}
	for _, l := range j.all {
		j.group.Go(func() { j.forward(l) })
	}
	return j, nil
}

// joinedListener merges the connections of several listeners.
type joinedListener struct {
	all      []net.Listener
	accepted chan acceptResult
	closed   chan struct{}
	closing  sync.Once
	group    sync.WaitGroup
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func (j *joinedListener) forward(l net.Listener) {
	for {
		c, err := l.Accept()
		select {
		case j.accepted <- acceptResult{c, err}:
		case <-j.closed:
			if err == nil {
				_ = c.Close()
			}
			return
		}
	}
}

// Accept implements net.Listener.
func (j *joinedListener) Accept() (net.Conn, error) {
	select {
	case r := <-j.accepted:
		return r.conn, r.err
	case <-j.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (j *joinedListener) Addr() net.Addr { return j.all[0].Addr() }

// Close implements net.Listener.
func (j *joinedListener) Close() (err error) {
	j.closing.Do(func() {
		close(j.closed)
		for _, l := range j.all {
			err = errors.Join(err, l.Close())
		}
	})
	j.group.Wait()
	return err
}
