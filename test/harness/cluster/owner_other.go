//go:build !linux

package cluster

import (
	"errors"
	"net"
)

func socketOf(_, _ *net.TCPAddr) (string, error) { return "", errors.New("it needs Linux") }
