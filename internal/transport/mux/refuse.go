package mux

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// Report describes a refused connection.
type Report struct {
	Kind   string   // connection kind
	Reason string   // one of the Reason constants, for metrics
	Why    string   // explanation for the log
	From   net.Addr // nil if unknown
}

// The reasons for which a Listener refuses a connection.
const (
	ReasonTooMany     = "too_many"    // a limit on connections or open files was reached
	ReasonSilent      = "silent"      // the connection did not identify its protocol in time
	ReasonPlain       = "plain"       // plaintext where TLS is required
	ReasonNoCerts     = "no_certs"    // TLS at a node without certificates
	ReasonCertificate = "certificate" // this node rejected the peer's certificate
	ReasonHandshake   = "handshake"   // any other TLS failure, such as a rejection by the peer
	ReasonNotNode     = "not_node"    // a client used a protocol reserved for nodes
	ReasonAnonymous   = "anonymous"   // the connection did not authenticate in time
)

// TooMany is the message sent to connections that exceed a limit.
const TooMany = "this node has as many connections as it may have: close some that are not needed, or start it with a higher limit of open files (ulimit -n)"

const (
	noCerts     = "this node does not use TLS; start it with --certs, or connect without TLS"
	clientsOnly = "a tunnel carries only the protocols of clients, and no other tunnel; connect to the node directly"
	nodesOnly   = "only nodes may open this connection, but a client certificate was presented; use a certificate from kvd cert node"
)

// Refusal sends the peer the reason why its connection is about to be closed. With a nil Refusal,
// the connection is closed without a reason.
type Refusal func(c net.Conn, why string)

func (c *conn) report(kind, reason, why string) {
	c.listener.options.Refused(Report{Kind: kind, Reason: reason, Why: why, From: c.socket.RemoteAddr()})
}

// refusedBytesMax limits how many bytes are read and discarded from a refused connection.
const refusedBytesMax = 1 << 20

// refuse reports a refusal and, if possible, sends the reason to the peer. The caller closes the
// connection.
func (c *conn) refuse(reason, why string, sendRefusal Refusal) {
	c.report(c.protocol, reason, why)
	if sendRefusal == nil {
		return
	}
	reserved := c.listener.conns.setKind(c, Refused)
	if !reserved {
		return
	}
	_ = c.SetDeadline(time.Now().Add(refuseTimeout))
	sendRefusal(c.Conn, why)
	if t, ok := c.socket.(interface{ CloseWrite() error }); ok {
		if err := t.CloseWrite(); err == nil {
			_, _ = io.CopyN(io.Discard, c.socket, refusedBytesMax) // closing with unread data would discard the refusal
		}
	}
}

// refuseUndecided handles an error that occurred before a connection's protocol was known.
func (c *conn) refuseUndecided(err error) {
	alreadySent := func(net.Conn, string) {} // the TLS alert carried the reason
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET):
		// The peer disconnected, as port probes do.
	case errors.Is(err, net.ErrClosed): // already reported by the goroutine that closed it
	case errors.As(err, new(*tls.CertificateVerificationError)):
		c.refuse(ReasonCertificate, err.Error(), alreadySent)
	default:
		c.refuse(ReasonHandshake, err.Error(), alreadySent)
	}
}

// plainRefusal returns the Refusal that tells a plaintext connection, in its own protocol, that TLS
// is required.
func plainRefusal(first []byte, p Protocol) Refusal {
	switch {
	case string(first) == http2.ClientPreface[:MagicBytes]:
		return refuseGRPC
	case p.Refuse != nil:
		return p.Refuse
	}
	return RefuseHTTP(http.StatusBadRequest)
}

// RefuseHTTP returns a Refusal that sends an HTTP/1.1 response with the given status.
func RefuseHTTP(status int) Refusal {
	return func(c net.Conn, why string) {
		_, _ = fmt.Fprintf(c,
			"HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s\n",
			status, http.StatusText(status), len(why)+1, why)
	}
}

// refuseGRPC responds to every call with the code Unauthenticated until the connection's deadline.
// The connection never reaches the gRPC server, but any gRPC client can still display the reason.
func refuseGRPC(c net.Conn, why string) {
	refuseHTTP2(c, [][2]string{
		{":status", "200"}, {"content-type", "application/grpc"}, {"grpc-status", "16"}, {"grpc-message", why},
	}, nil)
}

// asHTTP2 converts a Refusal that sends a short HTTP/1 response. gRPC clients treat the status 503
// as Unavailable.
func asHTTP2(refuse Refusal) Refusal {
	if refuse == nil {
		return nil
	}
	return func(c net.Conn, why string) {
		recorded := &recorder{Conn: c}
		refuse(recorded, why)
		response, err := http.ReadResponse(bufio.NewReader(&recorded.written), nil)
		if err != nil {
			return
		}
		fields := [][2]string{{":status", strconv.Itoa(response.StatusCode)}}
		for name, values := range response.Header { // ReadResponse has removed Connection: close
			fields = append(fields, [2]string{strings.ToLower(name), values[0]})
		}
		body, _ := io.ReadAll(response.Body) // it is in memory
		refuseHTTP2(c, fields, body)
	}
}

// recorder keeps the bytes that are written to it, instead of sending them.
type recorder struct {
	net.Conn
	written bytes.Buffer
}

// Write implements net.Conn.
func (r *recorder) Write(b []byte) (int, error) { return r.written.Write(b) }

// refuseHTTP2 sends the same response to every request until the connection's deadline. It ignores
// write errors, because a disconnected peer needs no reason.
func refuseHTTP2(c net.Conn, fields [][2]string, body []byte) {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range fields {
		// A sensitive field stays out of the peer's table, so the block can be sent repeatedly.
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true})
	}
	response := http2.HeadersFrameParam{BlockFragment: block.Bytes(), EndHeaders: true, EndStream: body == nil}
	in, out := io.LimitReader(c, refusedBytesMax), http2.NewFramer(c, nil)
	_ = out.WriteSettings()
	unread := int64(len(http2.ClientPreface) - MagicBytes)
	for {
		// Payloads are discarded, because ReadFrame would allocate memory for a peer that is refused.
		_, _ = io.CopyN(io.Discard, in, unread) // on error, the next read fails too
		frame, err := http2.ReadFrameHeader(in)
		if err != nil {
			break
		}
		unread = int64(frame.Length)
		switch {
		case frame.Type == http2.FrameSettings && !frame.Flags.Has(http2.FlagSettingsAck):
			_ = out.WriteSettingsAck()
		case frame.Type == http2.FrameHeaders:
			response.StreamID = frame.StreamID
			_ = out.WriteHeaders(response)
			if body != nil {
				_ = out.WriteData(frame.StreamID, true, body)
			}
		}
	}
	_ = c.SetDeadline(time.Now().Add(evictionGrace))
	_ = out.WriteGoAway(response.StreamID, http2.ErrCodeNo, nil) // later calls were not processed
}
