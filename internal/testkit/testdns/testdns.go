// Package testdns provides a name server for tests, which can be slow or fail, and dead addresses.
package testdns

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Fault says how a Server treats queries. The zero value responds at once.
type Fault struct {
	Delay   time.Duration
	Mute    bool // queries get no response
	Failing bool // queries get SERVFAIL
}

// Server responds to A, AAAA and PTR queries over UDP. It is safe for concurrent use.
type Server struct {
	conn net.PacketConn

	mu      sync.Mutex
	records map[string][]netip.Addr
	fault   Fault
	queries int
}

// Start runs a Server at a UDP address until the test ends.
func Start(tb testing.TB, address string) *Server {
	tb.Helper()
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		tb.Fatal(err)
	}
	s := &Server{conn: conn, records: map[string][]netip.Addr{}}
	var serving sync.WaitGroup
	serving.Go(s.serve)
	tb.Cleanup(func() {
		_ = conn.Close()
		serving.Wait()
	})
	return s
}

// Resolver returns a resolver that sends all its queries to s.
func (s *Server) Resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", s.conn.LocalAddr().String())
	}}
}

// Set replaces the addresses of a name. A name without addresses does not exist.
func (s *Server) Set(name string, ips ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.records, name)
	for _, ip := range ips {
		s.records[name] = append(s.records[name], netip.MustParseAddr(ip))
	}
}

// SetFault applies to the queries that arrive from now on.
func (s *Server) SetFault(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
}

// Queries returns the number of queries so far.
func (s *Server) Queries() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queries
}

func (s *Server) serve() {
	query := make([]byte, 1500)
	for {
		n, from, err := s.conn.ReadFrom(query)
		if err != nil {
			return
		}
		if response, f := s.respond(query[:n]); !f.Mute {
			time.AfterFunc(f.Delay, func() { _, _ = s.conn.WriteTo(response, from) }) // fails after the test
		}
	}
}

// The parts of RFC 1035 and RFC 3596 that the server needs.
const (
	headerBytes               = 12
	typeA, typePTR, typeAAAA  = 1, 12, 28
	flagsResponse             = 0x8180 // with recursion desired and available
	codeFailure, codeNotFound = 2, 3
)

// respond expects a well-formed query with one question.
func (s *Server) respond(query []byte) ([]byte, Fault) {
	var labels []string
	end := headerBytes
	for ; query[end] != 0; end += 1 + int(query[end]) {
		labels = append(labels, string(query[end+1:][:query[end]]))
	}
	kind := binary.BigEndian.Uint16(query[end+1:])

	s.mu.Lock()
	defer s.mu.Unlock()
	s.queries++
	answers, exists := s.find(strings.ToLower(strings.Join(labels, ".")), kind)
	flags := uint16(flagsResponse)
	if s.fault.Failing {
		answers, flags = nil, flags|codeFailure
	} else if !exists {
		flags |= codeNotFound
	}
	response := appendWords(slices.Clone(query[:2]), flags, 1, uint16(len(answers)), 0, 0)
	response = append(response, query[headerBytes:end+5]...)
	for _, data := range answers {
		const nameOfQuestion, classInternet = 0xc000 | headerBytes, 1
		// With a TTL of 0.
		response = appendWords(response, nameOfQuestion, kind, classInternet, 0, 0, uint16(len(data)))
		response = append(response, data...)
	}
	return response, s.fault
}

// find returns the data of the records for a question. Only IPv4 addresses have PTR records.
func (s *Server) find(name string, kind uint16) (answers [][]byte, exists bool) {
	for _, ip := range s.records[name] {
		if kind == typeA && ip.Is4() || kind == typeAAAA && ip.Is6() {
			answers = append(answers, ip.AsSlice())
		}
	}
	for host, ips := range s.records {
		if kind == typePTR && slices.ContainsFunc(ips, func(ip netip.Addr) bool { return reverseName(ip) == name }) {
			answers = append(answers, encodeName(host))
		}
	}
	return answers, answers != nil || s.records[name] != nil
}

func reverseName(ip netip.Addr) string {
	b := ip.AsSlice()
	return fmt.Sprintf("%d.%d.%d.%d.in-addr.arpa", b[3], b[2], b[1], b[0])
}

func encodeName(name string) (b []byte) {
	for label := range strings.SplitSeq(name, ".") {
		b = append(append(b, byte(len(label))), label...)
	}
	return append(b, 0)
}

func appendWords(b []byte, words ...uint16) []byte {
	for _, w := range words {
		b = binary.BigEndian.AppendUint16(b, w)
	}
	return b
}
