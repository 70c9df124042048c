package main

import (
	"cmp"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/kvd-db/kvd/bench/lab"
	"github.com/kvd-db/kvd/internal/child"
)

// network connects the processes of a run. Either all processes use 127.0.0.1, or each server and
// the client run on separate simulated hosts with delayed links.
type network struct {
	lab      *lab.Lab      // nil without simulated hosts
	delay    time.Duration // one way
	nextPort int           // free on all hosts
	certs    certificates
	size     int // servers of a cluster; 0 means nodes
}

func (g *network) servers() int { return cmp.Or(g.size, nodes) }

// clientHost returns the index of the client's host, which follows the servers' hosts.
func (g *network) clientHost() int { return g.servers() }

// delayMax is the largest one-way delay: the time that light takes through fiber to the other side
// of the earth.
const delayMax = 100 * time.Millisecond

// firstPort is the first port assigned on simulated hosts, where no other program listens.
const firstPort = 20_000

// newNetwork creates simulated hosts if a delay is given.
func newNetwork(servers int, delay time.Duration) (*network, error) {
	g := &network{size: servers, delay: delay, nextPort: firstPort}
	if delay == 0 {
		return g, nil
	}
	var err error
	if g.lab, err = lab.Open(lab.Options{Hosts: g.servers() + 1}); err != nil {
		return nil, err
	}
	if err = g.delayLinks(); err != nil {
		g.lab.Close()
		return nil, err
	}
	return g, nil
}

func (g *network) delayLinks() error {
	for from := range g.servers() + 1 {
		for to := range g.servers() + 1 {
			if from == to {
				continue
			}
			if err := g.lab.Set(from, to, lab.Link{Delay: g.delay}); err != nil {
				return err
			}
		}
	}
	return nil
}

// delayed reports whether the run uses simulated hosts with delayed links.
func (g *network) delayed() bool { return g.lab != nil }

// close removes the simulated hosts. The servers must have exited.
func (g *network) close() {
	if g.delayed() {
		g.lab.Close()
	}
}

// host returns a server's simulated host, or nil if there are none.
func (g *network) host(server int) *lab.Host {
	if !g.delayed() {
		return nil
	}
	return g.lab.Hosts()[server]
}

// carriers returns the PIDs of the processes that forward packets between hosts.
func (g *network) carriers() []int {
	if !g.delayed() {
		return nil
	}
	return []int{g.lab.HubPID()}
}

// addresses returns n free addresses, assigned to the servers round-robin.
func (g *network) addresses(n int) ([]string, error) {
	if !g.delayed() {
		return child.FreeAddresses(n)
	}
	var all []string
	for i := range n {
		all = append(all, net.JoinHostPort(g.host(i%g.servers()).Address(), fmt.Sprint(g.nextPort)))
		g.nextPort++
	}
	return all, nil
}

// profiles returns the URL or command for fetching the profiles of a process, which serves them
// only on 127.0.0.1.
func (g *network) profiles(pid int, admin string) string {
	url := g.certs.url(admin) + "/debug/pprof/"
	if g.certs.client != "" {
		url += fmt.Sprintf(" --cacert %[1]s/ca.crt --cert %[1]s/tls.crt --key %[1]s/tls.key", g.certs.client)
	}
	if !g.delayed() {
		return url
	}
	return fmt.Sprintf("nsenter --net --target %d curl %s", pid, url)
}

// enter moves this program to the client's host, and returns a description of the configured and
// measured link delays.
func (g *network) enter() (string, error) {
	if !g.delayed() {
		return "", nil
	}
	const tries = 25
	var b strings.Builder
	fmt.Fprintf(&b, "one-way link delay: %v; TCP round trips in ms:", g.delay)
	hosts := g.lab.Hosts()
	for from := range hosts {
		for to := range from {
			took, err := lab.RoundTrip(hosts[from], hosts[to], tries)
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&b, " %s-%s %s", g.hostName(to), g.hostName(from), format(took.Seconds()*1e3))
		}
	}
	b.WriteString("\n")
	return b.String(), hosts[g.clientHost()].Enter()
}

func (g *network) hostName(i int) string {
	if i == g.clientHost() {
		return "client"
	}
	return fmt.Sprint("host", i+1)
}
