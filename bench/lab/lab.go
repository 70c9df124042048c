package lab

import "errors"

// ErrNotAllowed means that the platform or missing privileges prevent creating hosts.
var ErrNotAllowed = errors.New("simulated hosts need Linux, root (CAP_SYS_ADMIN and CAP_NET_ADMIN) and /dev/net/tun: " +
	"run this as root, or in a container with --privileged")

// Options describes a lab.
type Options struct {
	Hosts int
	// Local makes the caller's own network the last of the hosts, so that all its threads reach the
	// others. That network gets a device and a route until the lab is closed.
	Local bool
}
