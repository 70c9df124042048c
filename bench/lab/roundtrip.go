package lab

import (
	"io"
	"net"
	"slices"
	"time"
)

// RoundTrip returns the median round-trip time of one byte over TCP between two hosts, from the
// given number of samples.
func RoundTrip(from, to *Host, tries int) (time.Duration, error) {
	var listener net.Listener
	if err := to.Do(func() (err error) {
		listener, err = net.Listen("tcp", net.JoinHostPort(to.Address(), "0"))
		return err
	}); err != nil {
		return 0, err
	}
	defer listener.Close()
	echoed := make(chan struct{})
	go func() {
		defer close(echoed)
		if c, err := listener.Accept(); err == nil {
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}
	}()
	defer func() { <-echoed }()
	var c net.Conn
	if err := from.Do(func() (err error) {
		c, err = net.Dial("tcp", listener.Addr().String())
		return err
	}); err != nil {
		_ = listener.Close()
		return 0, err
	}
	defer c.Close()
	took := make([]time.Duration, tries)
	b := make([]byte, 1)
	for i := range took {
		began := time.Now()
		if _, err := c.Write(b); err != nil {
			return 0, err
		}
		if _, err := io.ReadFull(c, b); err != nil {
			return 0, err
		}
		took[i] = time.Since(began)
	}
	slices.Sort(took)
	return took[tries/2], nil
}
