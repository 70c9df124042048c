package main

import (
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/kvd-db/kvd/bench/lab"
	"github.com/kvd-db/kvd/host/child"
)

// ground is where servers and client run: all on 127.0.0.1, or each server on a host of its own, and the client on one
// more, with late links between them.
type ground struct {
	lab      *lab.Lab      // nil: there are no hosts
	delay    time.Duration // one way, within a region
	regions  distances     // nil: all hosts are in one region
	nextPort int           // free on all hosts
	certs    certificates
}

// clientHost comes after those of the servers.
const clientHost = nodes

// delayMax is one way: what light needs in fibre to the other side of the earth.
const delayMax = 100 * time.Millisecond

// firstPort is that of the first server on a host. Nobody else listens there.
const firstPort = 20_000

// newGround makes the hosts if the links are to be late.
func newGround(delay time.Duration, regions distances) (*ground, error) {
	g := &ground{delay: delay, regions: regions, nextPort: firstPort}
	if delay == 0 && regions == nil {
		return g, nil
	}
	var err error
	if g.lab, err = lab.Open(nodes + 1); err != nil {
		return nil, err
	}
	if err = g.moveClient(0); err != nil {
		g.lab.Close()
		return nil, err
	}
	return g, nil
}

// moveClient sets all links as they are with the client in one of the regions.
func (g *ground) moveClient(region int) error {
	for from := range nodes + 1 {
		for to := range nodes + 1 {
			if from == to {
				continue
			}
			if err := g.lab.Set(from, to, lab.Link{Delay: g.oneWay(from, to, region)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// oneWay is how late the link between two hosts is while the client is in a region.
func (g *ground) oneWay(from, to, clientRegion int) time.Duration {
	regionOf := func(host int) int {
		if host == clientHost {
			return clientRegion
		}
		return host
	}
	if a, b := regionOf(from), regionOf(to); g.regions != nil && a != b {
		return g.regions.between(a, b)
	}
	return g.delay
}

// late reports whether there are hosts, with links between them.
func (g *ground) late() bool { return g.lab != nil }

// close takes the hosts down. The servers have ended by then.
func (g *ground) close() {
	if g.late() {
		g.lab.Close()
	}
}

// host is that of a server; nil without hosts.
func (g *ground) host(server int) *lab.Host {
	if !g.late() {
		return nil
	}
	return g.lab.Hosts()[server]
}

// carriers are the processes that make the links.
func (g *ground) carriers() []int {
	if !g.late() {
		return nil
	}
	return []int{g.lab.HubPID()}
}

// addresses gives n free ones, to the servers in turn.
func (g *ground) addresses(n int) ([]string, error) {
	if !g.late() {
		return child.FreeAddresses(n)
	}
	var all []string
	for i := range n {
		all = append(all, net.JoinHostPort(g.host(i%nodes).Address(), fmt.Sprint(g.nextPort)))
		g.nextPort++
	}
	return all, nil
}

// profiles is how a reader gets at the profiles of a process, which it serves on 127.0.0.1 alone.
func (g *ground) profiles(pid int, admin string) string {
	url := g.certs.url(admin) + "/debug/pprof/"
	if g.certs.client != "" {
		url += fmt.Sprintf(" --cacert %[1]s/ca.crt --cert %[1]s/tls.crt --key %[1]s/tls.key", g.certs.client)
	}
	if !g.late() {
		return url
	}
	return fmt.Sprintf("nsenter --net --target %d curl %s", pid, url)
}

// enter moves this program to the client's host, and says how late the links are.
func (g *ground) enter() (string, error) {
	if !g.late() {
		return "", nil
	}
	const tries = 25
	var b strings.Builder
	if g.regions == nil {
		fmt.Fprintf(&b, "links are %v late, one way", g.delay)
	} else {
		fmt.Fprintf(&b, "links are late, one way: %v; %v within a region", g.regions, g.delay)
	}
	b.WriteString("; there and back over TCP, in ms:")
	hosts := g.lab.Hosts()
	for from := range hosts {
		for to := range from {
			took, err := lab.RoundTrip(hosts[from], hosts[to], tries)
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&b, " %s-%s %s", hostName(to), hostName(from), format(took.Seconds()*1e3))
		}
	}
	b.WriteString("\n")
	return b.String(), hosts[clientHost].Enter()
}

func hostName(i int) string {
	if i == clientHost {
		return "client"
	}
	return fmt.Sprint("host", i+1)
}
