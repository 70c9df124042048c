package child

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Ports lie below those that operating systems give to outgoing connections (from 32768 on
// Linux, from 49152 on others). A server's port is free while the server is down, and must not
// have gone to a connection when it comes back.
const (
	portFirst = 20_000
	portLast  = 32_000
)

// reservations holds a UDP socket on every port that was handed out, until this process ends. A TCP
// port is free while its server is down; the socket keeps other callers, in any process, from taking it.
var reservations sync.Map

// FreeAddresses are n addresses on the loopback interface on which nobody listens at the moment, and
// which FreeAddresses gives to nobody else while this process runs.
func FreeAddresses(n int) ([]string, error) { return freeAddresses(n, portFirst, portLast) }

func freeAddresses(n, first, last int) ([]string, error) {
	const triesMax = 1000
	var out []string
	for tries := 0; len(out) < n; tries++ {
		if tries == triesMax {
			return nil, fmt.Errorf("only %d of %d free ports found between %d and %d after %d tries", len(out), n, first, last, triesMax)
		}
		if address := fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(last-first)); reserve(address) {
			out = append(out, address)
		}
	}
	return out, nil
}

// reserve reports whether an address was free and is now reserved.
func reserve(address string) bool {
	token, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		_ = token.Close()
		return false
	}
	reservations.Store(address, token)
	return l.Close() == nil
}
