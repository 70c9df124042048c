package lab

import "errors"

// ErrNotAllowed is returned by Open if the platform or missing privileges prevent creating hosts.
var ErrNotAllowed = errors.New("late links need Linux, root (CAP_SYS_ADMIN and CAP_NET_ADMIN) and /dev/net/tun: run this as root, " +
	"in a container with --privileged, or without late links")
