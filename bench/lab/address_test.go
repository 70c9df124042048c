package lab

import (
	"fmt"
	"net/netip"
	"testing"
)

// routesHead is the header line of /proc/net/route.
const routesHead = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"

// route writes a line as the kernel does on a little-endian machine.
func route(p netip.Prefix) string {
	a, mask := p.Addr().As4(), ^uint32(0)>>(32-p.Bits())
	return fmt.Sprintf("eth0\t%02X%02X%02X%02X\t00000000\t0001\t0\t0\t0\t%08X\t0\t0\t0\n", a[3], a[2], a[1], a[0], mask)
}

func TestSubnetIsFree(t *testing.T) {
	const defaultRoute = "eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
	lower, upper := netip.MustParsePrefix("10.0.0.0/9"), netip.MustParsePrefix("10.128.0.0/9")
	r := seeded()
	for range 100 {
		p, err := chooseSubnet(routesHead+defaultRoute+route(lower), r)
		if err != nil || !upper.Overlaps(p) || p.Bits() != 24 || p.Masked() != p {
			t.Fatalf("%v, %v; want a subnet of %v", p, err, upper)
		}
	}
	if p, err := chooseSubnet(routesHead+route(lower)+route(upper), r); err == nil {
		t.Errorf("%v is free, though there are routes to all", p)
	}
}

func TestReceiver(t *testing.T) {
	if a := addressOf(netip.MustParsePrefix("10.1.2.0/24"), 2); a != netip.MustParseAddr("10.1.2.3") {
		t.Errorf("host 2 is %v", a)
	}
	packet := func(version, last byte) []byte {
		p := make([]byte, 20)
		p[0], p[19] = version<<4|5, last
		return p
	}
	for name, c := range map[string]struct {
		packet []byte
		want   int // -1: none
	}{
		"IPv4":              {packet(4, 3), 2},
		"the subnet itself": {packet(4, 0), -1},
		"IPv6":              {packet(6, 3), -1},
		"a short one":       {packet(4, 3)[:19], -1},
		"an empty one":      {nil, -1},
	} {
		if to, ok := receiver(c.packet); ok != (c.want >= 0) || ok && to != c.want {
			t.Errorf("%s: goes to %d, %v; want %d", name, to, ok, c.want)
		}
	}
}
