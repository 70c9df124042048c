//go:build !linux

package lab

// Lab is a set of simulated hosts and the hub that connects them.
type Lab struct{}

// Host is a network namespace with one address.
type Host struct{}

// Main does nothing on this platform.
func Main() {}

// Open returns ErrNotAllowed, because labs require Linux.
func Open(Options) (*Lab, error) { return nil, ErrNotAllowed }

// Hosts returns nil on this platform.
func (l *Lab) Hosts() []*Host { return nil }

// HubPID returns 0 on this platform.
func (l *Lab) HubPID() int { return 0 }

// Set returns ErrNotAllowed on this platform.
func (l *Lab) Set(int, int, Link) error { return ErrNotAllowed }

// Close does nothing.
func (l *Lab) Close() {}

// NewHost returns ErrNotAllowed on this platform.
func NewHost() (*Host, error) { return nil, ErrNotAllowed }

// Close does nothing.
func (h *Host) Close() {}

// Address returns "" on this platform.
func (h *Host) Address() string { return "" }

// Do returns ErrNotAllowed on this platform.
func (h *Host) Do(func() error) error { return ErrNotAllowed }

// Enter returns ErrNotAllowed on this platform.
func (h *Host) Enter() error { return ErrNotAllowed }
