package lab

import (
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

const (
	mtu = 9000 // as in many clouds
	// queueMax is the length of a host's transmit queue. Packets are dropped if the hub falls
	// further behind.
	queueMax = 10_000
)

// openDevice creates a TUN device in the calling thread's namespace. The returned file carries the
// device's packets, and the device exists until the file is closed.
func openDevice(address netip.Addr) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	r, err := unix.NewIfreq("lab%d") // the kernel chooses a free number
	if err == nil {
		r.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, r)
	}
	if err == nil {
		err = configure(r.Name(),
			setting{unix.SIOCSIFMTU, func(r *unix.Ifreq) { r.SetUint32(mtu) }},
			setting{unix.SIOCSIFTXQLEN, func(r *unix.Ifreq) { r.SetUint32(queueMax) }},
			setting{unix.SIOCSIFADDR, func(r *unix.Ifreq) { _ = r.SetInet4Addr(address.AsSlice()) }},
			setting{unix.SIOCSIFNETMASK, func(r *unix.Ifreq) { _ = r.SetInet4Addr([]byte{255, 255, 255, 0}) }},
			bringUp)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), r.Name()), nil
}

// setting is an ioctl request for a network device.
type setting struct {
	request uint
	value   func(*unix.Ifreq)
}

var bringUp = setting{unix.SIOCSIFFLAGS, func(r *unix.Ifreq) { r.SetUint16(unix.IFF_UP) }}

// configure applies settings to a device in the calling thread's namespace.
func configure(device string, settings ...setting) error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	for _, s := range settings {
		r, err := unix.NewIfreq(device)
		if err != nil {
			return err
		}
		s.value(r)
		if err := unix.IoctlIfreq(socket, s.request, r); err != nil {
			return err
		}
	}
	return nil
}
