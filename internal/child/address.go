package child

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The ports are below the ephemeral range, which starts at 32768 on Linux and at 49152 elsewhere.
// Otherwise an outgoing connection could take a server's port while the server is down.
const (
	portFirst = 20_000
	portLast  = 32_000
)

// reservations holds a UDP socket on every port that was handed out, until this process exits. The
// TCP port is free while its server is down; the UDP socket keeps other callers of FreeAddresses,
// in any process, from taking it.
var reservations sync.Map

// FreeAddresses returns n loopback addresses that are currently unused. They stay reserved against
// other calls of FreeAddresses until this process exits.
func FreeAddresses(n int) ([]string, error) { return freeAddresses(n, portFirst, portLast) }

func freeAddresses(n, first, last int) ([]string, error) {
	const triesMax = 1000
	var out []string
	for tries := 0; len(out) < n; tries++ {
		if tries == triesMax {
			return nil, fmt.Errorf("found only %d of %d free ports between %d and %d after %d attempts",
				len(out), n, first, last, triesMax)
		}
		address := fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(last-first))
		reserved := reserve(address)
		if reserved {
			out = append(out, address)
		}
	}
	return out, nil
}

// reserve tries to reserve an address and reports whether it succeeded.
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
