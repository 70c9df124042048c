package mux

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"time"
)

// Report is one connection that was refused.
type Report struct {
	Kind   string   // of the connection
	Reason string   // one of a few words, for metrics
	Why    string   // a sentence
	From   net.Addr // nil: not known
}

// The reasons that a Listener has.
const (
	ReasonTooMany     = "too_many"    // a bound on connections, or on open files
	ReasonSilent      = "silent"      // it has not said in time what it speaks
	ReasonPlain       = "plain"       // no TLS where that is required
	ReasonNoCerts     = "no_certs"    // TLS at a node without certificates
	ReasonCertificate = "certificate" // this side does not accept the other's
	ReasonHandshake   = "handshake"   // any other failure of TLS, such as a refusal by the other side
	ReasonNotNode     = "not_node"    // a client speaks what only nodes may
	ReasonAnonymous   = "anonymous"   // it has not shown in time whose it is
)

// TooMany is why connections above a bound are refused.
const TooMany = "this node has as many connections as it may have: close some that are not needed, or start it with a higher limit of open files (ulimit -n)"

const (
	noCerts   = "this node speaks no TLS: start it with --certs, or connect without"
	nodesOnly = "only nodes may open this connection, and a client's certificate makes no node: use one of kvd cert node"
)

// Refusal tells the other side why its connection is closed at once. nil: it is not told.
type Refusal func(c net.Conn, why string)

func (c *conn) report(kind, reason, why string) {
	c.listener.options.Refused(Report{Kind: kind, Reason: reason, Why: why, From: c.socket.RemoteAddr()})
}

// refusedBytesMax is how much of what a refused connection says is read and dropped.
const refusedBytesMax = 1 << 20

// refuse tells why a connection is about to be closed.
func (c *conn) refuse(reason, why string, sendRefusal Refusal) {
	c.report(c.protocol, reason, why)
	if sendRefusal == nil || !c.listener.conns.setKind(c, Refused) {
		return
	}
	_ = c.SetDeadline(time.Now().Add(refuseTimeout))
	sendRefusal(c.Conn, why)
	if t, ok := c.socket.(*net.TCPConn); ok && t.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, t, refusedBytesMax) // a socket closed with unread bytes would take back what was sent
	}
}

// refuseUndecided reports why a connection has not come to say what it speaks.
func (c *conn) refuseUndecided(err error) {
	alreadySent := func(net.Conn, string) {} // by an alert of TLS
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET): // it has left, as a check of the port does
	case errors.Is(err, net.ErrClosed): // it was reported by whoever has closed it
	case errors.As(err, new(*tls.CertificateVerificationError)):
		c.refuse(ReasonCertificate, err.Error(), alreadySent)
	default:
		c.refuse(ReasonHandshake, err.Error(), alreadySent)
	}
}

// plainRefusal is how to tell a plain connection that it must be encrypted.
func plainRefusal(first []byte, p Protocol) Refusal {
	switch {
	case string(first) == http2Preface[:MagicBytes]:
		return refuseGRPC
	case p.Refuse != nil:
		return p.Refuse
	}
	return RefuseHTTP(http.StatusBadRequest)
}

// RefuseHTTP answers in HTTP/1.1 with a status.
func RefuseHTTP(status int) Refusal {
	return func(c net.Conn, why string) {
		_, _ = fmt.Fprintf(c, "HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s\n", status, http.StatusText(status), len(why)+1, why)
	}
}

// What refuseGRPC needs of HTTP/2 (RFC 9113).
const (
	http2Preface   = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	frameHeadBytes = 9
	frameHeaders   = 1
	frameSettings  = 4
	frameGoAway    = 7
	flagAck        = 1
	flagsEnd       = 1 | 4 // of the stream, and of its headers
)

// refuseGRPC answers all calls with the code Unauthenticated until the deadline. So a connection that must not be served never comes
// near the gRPC server, and any client of gRPC still shows the reason.
func refuseGRPC(c net.Conn, why string) {
	var answer []byte
	for _, field := range [][2]string{{":status", "200"}, {"content-type", "application/grpc"}, {"grpc-status", "16"}, {"grpc-message", why}} {
		answer = appendLiteral(appendLiteral(append(answer, 0), field[0]), field[1])
	}
	writeFrame(c, frameSettings, 0, 0, nil)
	in := io.LimitReader(c, refusedBytesMax)
	var head [frameHeadBytes]byte
	var answered uint32
	for skip := int64(len(http2Preface) - MagicBytes); ; skip = int64(binary.BigEndian.Uint32(head[:]) >> 8) {
		_, _ = io.CopyN(io.Discard, in, skip) // the next read fails too
		if _, err := io.ReadFull(in, head[:]); err != nil {
			break
		}
		switch kind, flags := head[3], head[4]; {
		case kind == frameSettings && flags&flagAck == 0:
			writeFrame(c, frameSettings, flagAck, 0, nil)
		case kind == frameHeaders:
			answered = binary.BigEndian.Uint32(head[5:])
			writeFrame(c, frameHeaders, flagsEnd, answered, answer)
		}
	}
	_ = c.SetDeadline(time.Now().Add(evictionGrace))
	writeFrame(c, frameGoAway, 0, 0, binary.BigEndian.AppendUint64(nil, uint64(answered)<<32)) // later calls were not looked at
}

func writeFrame(c net.Conn, kind, flags byte, stream uint32, body []byte) {
	b := append(binary.BigEndian.AppendUint32(nil, uint32(len(body))<<8|uint32(kind)), flags)
	_, _ = c.Write(append(binary.BigEndian.AppendUint32(b, stream), body...)) // whoever has gone needs no reason
}

// appendLiteral appends a string of HPACK (RFC 7541, 5.2).
func appendLiteral(b []byte, s string) []byte {
	const short = 127
	if b = append(b, byte(min(len(s), short))); len(s) >= short {
		b = binary.AppendUvarint(b, uint64(len(s)-short))
	}
	return append(b, s...)
}
