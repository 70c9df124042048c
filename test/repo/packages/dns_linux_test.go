package packages

import (
	"net"
	"net/netip"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	nameServer    = "127.0.0.53"
	clusterDomain = "cluster.test"
)

// dns is the name server of the cluster. It runs only in the test's own network.
type dns struct {
	records sync.Map // netip.Addr by full name
}

func startDNS(t *testing.T) *dns {
	t.Helper()
	conn, err := net.ListenPacket("udp", nameServer+":53")
	check(t, err)
	d := &dns{}
	var serving sync.WaitGroup
	serving.Go(func() {
		for b := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(b)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(d.answer(b[:n]), from) // who gets no answer asks again
		}
	})
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	return d
}

// set gives an address to a name like SERVICE.NAMESPACE.
func (d *dns) set(name string, ip netip.Addr) { d.records.Store(name+".svc."+clusterDomain+".", ip) }

func (d *dns) answer(query []byte) []byte {
	var m dnsmessage.Message
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil
	}
	m.Response, m.Authoritative = true, true
	q := m.Questions[0]
	if ip, ok := d.records.Load(q.Name.String()); !ok {
		m.RCode = dnsmessage.RCodeNameError
	} else if q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: ip.(netip.Addr).As4()},
		}}
	}
	b, _ := m.Pack() // it was just unpacked
	return b
}

// resolvConf is /etc/resolv.conf of a pod.
func resolvConf(namespace string) string {
	return "nameserver " + nameServer + "\noptions ndots:5\nsearch " + namespace + ".svc." + clusterDomain + " svc." + clusterDomain + " " + clusterDomain + "\n"
}
