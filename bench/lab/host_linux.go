package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

const (
	deviceName = "lab0"
	mtu        = 9000 // as in many clouds
	// queueMax is the length of a host's transmit queue. Packets are dropped if the hub falls further
	// behind.
	queueMax = 10_000
)

// newHost creates a network namespace with a TUN device. The returned file carries the device's
// packets.
func newHost(address netip.Addr) (*Host, *os.File, error) {
	type made struct {
		namespace int
		device    *os.File
		err       error
	}
	done := make(chan made)
	go func() {
		runtime.LockOSThread() // never unlocked, so no other goroutine runs in the namespace
		var m made
		m.err = unix.Unshare(unix.CLONE_NEWNET)
		if m.err != nil {
			m.err = fmt.Errorf("making a network namespace: %w", m.err)
		} else {
			m.device, m.err = openDevice(address)
		}
		if m.err == nil {
			m.namespace, m.err = ownNamespace()
		}
		done <- m
	}()
	m := <-done
	if errors.Is(m.err, unix.EPERM) || errors.Is(m.err, unix.EACCES) ||
		errors.Is(m.err, unix.ENOENT) || errors.Is(m.err, unix.ENODEV) {
		m.err = fmt.Errorf("%w (%w)", ErrNotAllowed, m.err)
	}
	if m.err != nil {
		if m.device != nil {
			_ = m.device.Close()
		}
		return nil, nil, m.err
	}
	return &Host{address: address, namespace: m.namespace}, m.device, nil
}

// openDevice creates a TUN device in the calling thread's namespace.
func openDevice(address netip.Addr) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening /dev/net/tun: %w", err)
	}
	device := os.NewFile(uintptr(fd), deviceName)
	if err := setUp(fd, address.As4()); err != nil {
		_ = device.Close()
		return nil, fmt.Errorf("setting up a network device: %w", err)
	}
	return device, nil
}

// setUp attaches the device to tun, assigns its address, and brings up both it and the loopback
// device.
func setUp(tun int, address [4]byte) error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	for _, step := range []struct {
		fd      int
		request uint
		device  string
		value   func(*unix.Ifreq)
	}{
		{tun, unix.TUNSETIFF, deviceName, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI) }},
		{socket, unix.SIOCSIFMTU, deviceName, func(r *unix.Ifreq) { r.SetUint32(mtu) }},
		{socket, unix.SIOCSIFTXQLEN, deviceName, func(r *unix.Ifreq) { r.SetUint32(queueMax) }},
		{socket, unix.SIOCSIFADDR, deviceName, func(r *unix.Ifreq) { _ = r.SetInet4Addr(address[:]) }},
		{socket, unix.SIOCSIFNETMASK, deviceName, func(r *unix.Ifreq) { _ = r.SetInet4Addr([]byte{255, 255, 255, 0}) }},
		{socket, unix.SIOCSIFFLAGS, deviceName, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_UP) }},
		{socket, unix.SIOCSIFFLAGS, "lo", func(r *unix.Ifreq) { r.SetUint16(unix.IFF_UP) }},
	} {
		r, err := unix.NewIfreq(step.device)
		if err != nil {
			return err
		}
		step.value(r)
		if err := unix.IoctlIfreq(step.fd, step.request, r); err != nil {
			return err
		}
	}
	return nil
}
