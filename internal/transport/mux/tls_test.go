package mux

import (
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

// secure is local for a port that takes encrypted connections only, and knows all who have a certificate. dial comes as a user.
func secure(t *testing.T, protocols Protocols, o Options) (l *Listener, dial func(user, says string) net.Conn, reasons <-chan string) {
	ca, refused := certstest.New(t), make(chan string, 100)
	folder, err := certs.OpenNode(ca.Node())
	if err != nil {
		t.Fatal(err)
	}
	o.TLS, o.EncryptedOnly = certs.NewAcceptor(folder), true
	o.Knows, o.Refused = func(p certs.Peer) bool { return p.Name != "" }, func(r Report) { refused <- r.Reason }
	l, _ = local(t, protocols, o)
	return l, func(user, says string) net.Conn {
		f, err := certs.OpenClient(ca.Client(user))
		if err != nil {
			t.Fatal(err)
		}
		c, err := f.ClientDialer(func(err error) { t.Error(err) }).Dial(t.Context(), certs.TCP, l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_, _ = c.Write([]byte(says))
		return c
	}, refused
}

func accept(t *testing.T, l *Listener) net.Conn {
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestAnonymousConnectionsTakeNoClientsPlace(t *testing.T) {
	l, dial, reasons := secure(t, nil, Options{ClientsMax: 2, AnonymousMax: 2, SpareMax: -1})
	oldest := dial("", "PRI ")
	accept(t, l)
	dial("", "PRI "+strings.Repeat("x", 2*AnonymousBytesMax))
	withToken := accept(t, l)
	dial("", "PRI ")
	late := accept(t, l)
	if lastWords(t, oldest); <-reasons != ReasonAnonymous {
		t.Error("the oldest was closed for another reason")
	}
	dial("app", "PRI ")
	if got := certs.PeerOfConn(accept(t, l)); got != (certs.Peer{Encrypted: true, Name: "app"}) {
		t.Errorf("the client is %+v", got)
	}
	if !Admit(withToken.RemoteAddr(), false) || Admit(late.RemoteAddr(), true) {
		t.Error("there is room for exactly one more client, and no anonymous caller is a node")
	}
	if _, err := io.CopyN(io.Discard, withToken, 2*AnonymousBytesMax); err != nil {
		t.Errorf("after it was admitted: %v", err)
	}
	if _, encrypted := l.Counts(); encrypted[Calls] != 2 || encrypted[Anonymous] != 1 {
		t.Error(encrypted)
	}
}

func TestStrangersHaveLittleTimeAndFewBytes(t *testing.T) {
	read := make(chan int64, 1)
	l, dial, reasons := secure(t, Protocols{"MINE": {ConnsMax: 1, Serve: func(c net.Conn) {
		n, _ := io.Copy(io.Discard, c)
		read <- n
	}}}, Options{})
	halfHello, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer halfHello.Close()
	sendRefusal(halfHello, "\x16\x03\x01\x02\x00")
	for _, c := range []net.Conn{halfHello, dial("app", ""), dial("", "MINE"+strings.Repeat("x", 3*AnonymousBytesMax))} {
		lastWords(t, c)
	}
	if n := <-read; n != AnonymousBytesMax {
		t.Errorf("%d bytes of an anonymous connection were read", n)
	}
	got := []string{<-reasons, <-reasons, <-reasons}
	if slices.Sort(got); !slices.Equal(got, []string{ReasonAnonymous, ReasonSilent, ReasonSilent}) {
		t.Error(got)
	}
}

// scripted is a connection that says what it is given, and keeps what it is told.
type scripted struct {
	net.Conn
	says io.Reader
	told bytes.Buffer
}

func (s *scripted) Read(b []byte) (int, error)  { return s.says.Read(b) }
func (s *scripted) Write(b []byte) (int, error) { return s.told.Write(b) }
func (s *scripted) SetDeadline(time.Time) error { return nil }

func FuzzRefuseGRPC(f *testing.F) {
	f.Add("\x00\x00\x00\x04\x00\x00\x00\x00\x00" + "\x00\x00\x01\x01\x04\x00\x00\x00\x01x")
	f.Fuzz(func(t *testing.T, frames string) {
		c := &scripted{says: strings.NewReader(http2.ClientPreface[MagicBytes:] + frames)}
		refuseGRPC(c, certs.EncryptedOnly)
		n, told := 0, http2.NewFramer(nil, &c.told)
		told.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
		for c.told.Len() > 0 {
			frame, err := told.ReadFrame()
			check(t, err)
			if response, ok := frame.(*http2.MetaHeadersFrame); ok {
				n++
				if last := response.Fields[len(response.Fields)-1]; last.Value != certs.EncryptedOnly {
					t.Errorf("the response ends with %v", last)
				}
			}
		}
		if n > len(frames)/frameHeadBytes {
			t.Errorf("%d answers to %d bytes", n, len(frames))
		}
	})
}
