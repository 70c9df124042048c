package lab

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"strconv"
	"strings"
)

// HostsMax is how many hosts a lab may have.
const HostsMax = 100

// subnetBits is the prefix length, which leaves one byte for the host number.
const subnetBits = 24

// addressOf returns the address of a host in subnet.
func addressOf(subnet netip.Prefix, host int) netip.Addr {
	a := subnet.Addr().As4()
	a[3] = byte(host + 1)
	return netip.AddrFrom4(a)
}

// receiver returns the destination host of an IPv4 packet. ok is false for any other packet.
func receiver(packet []byte) (host int, ok bool) {
	const headerBytes, lastOfDestination = 20, 19
	if len(packet) < headerBytes || packet[0]>>4 != 4 {
		return 0, false
	}
	host = int(packet[lastOfDestination]) - 1
	return host, host >= 0
}

// chooseSubnet finds a private subnet to which this machine has no specific route, so that a
// program accidentally run outside the lab reaches no real host. routes is the content of
// /proc/net/route.
func chooseSubnet(routes string, r *rand.Rand) (netip.Prefix, error) {
	taken := parseRoutes(routes)
	const tries = 1000
	for range tries {
		p := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(r.IntN(256)), byte(r.IntN(256)), 0}), subnetBits)
		free := true
		for _, t := range taken {
			free = free && !t.Overlaps(p)
		}
		if free {
			return p, nil
		}
	}
	return netip.Prefix{}, errors.New("this machine has routes to all of 10.0.0.0/8: there is no address left for a lab")
}

// parseRoutes returns the destinations of all routes except default routes.
func parseRoutes(text string) []netip.Prefix {
	var all []netip.Prefix
	for line := range strings.Lines(text) {
		const destination, mask = 1, 7 // columns; hexadecimal, in native byte order
		fields := strings.Fields(line)
		if len(fields) <= mask {
			continue
		}
		to, err1 := strconv.ParseUint(fields[destination], 16, 32)
		set, err2 := strconv.ParseUint(fields[mask], 16, 32)
		if err1 != nil || err2 != nil || set == 0 {
			continue // the header line, or a default route
		}
		var address [4]byte
		binary.NativeEndian.PutUint32(address[:], uint32(to))
		all = append(all, netip.PrefixFrom(netip.AddrFrom4(address), bits.OnesCount64(set)))
	}
	return all
}
