package lab

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// asGuest is the environment variable that makes the test binary run guest.
const asGuest = "RUN_TEST_AS_GUEST"

func TestMain(m *testing.M) {
	Main()
	if os.Getenv(asGuest) != "" {
		guest()
		return
	}
	os.Exit(m.Run())
}

// guest enters a host and prints the number of its routes.
func guest() {
	l, err := Open(Options{Hosts: 2})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer l.Close()
	if err := l.Hosts()[1].Enter(); err != nil {
		fmt.Println(err)
		return
	}
	took := make(chan string)
	go func() { // on any thread
		text, err := os.ReadFile("/proc/thread-self/net/route")
		took <- fmt.Sprint(len(parseRoutes(string(text))), " route, ", err)
	}()
	fmt.Println(<-took)
}

func open(t *testing.T, hosts int) *Lab {
	t.Helper()
	l, err := Open(Options{Hosts: hosts})
	if errors.Is(err, ErrNotAllowed) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func set(t *testing.T, l *Lab, from, to int, link Link) {
	t.Helper()
	if err := l.Set(from, to, link); err != nil {
		t.Fatal(err)
	}
}

// listen opens a datagram socket in a host.
func listen(t *testing.T, h *Host) (c net.PacketConn) {
	t.Helper()
	if err := h.Do(func() (err error) {
		c, err = net.ListenPacket("udp4", net.JoinHostPort(h.Address(), "0"))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestLinks(t *testing.T) {
	l := open(t, 3)
	const late = 2 * time.Millisecond
	set(t, l, 0, 1, Link{Delay: late})
	set(t, l, 1, 0, Link{Delay: late})
	if took, err := RoundTrip(l.Hosts()[0], l.Hosts()[1], 5); err != nil || took < 2*late {
		t.Errorf("a round trip takes %v, %v; want at least %v", took, err, 2*late)
	}
	a, b := listen(t, l.Hosts()[0]), listen(t, l.Hosts()[2])
	send := func(from, to net.PacketConn, text string) {
		t.Helper()
		if _, err := from.WriteTo([]byte(text), to.LocalAddr()); err != nil {
			t.Fatal(err)
		}
	}
	receive := func(c net.PacketConn, want string) {
		t.Helper()
		_ = c.SetReadDeadline(time.Now().Add(time.Minute))
		buffer := make([]byte, 100)
		if n, _, err := c.ReadFrom(buffer); err != nil || string(buffer[:n]) != want {
			t.Errorf("%q, %v arrives; want %q", buffer[:n], err, want)
		}
	}
	set(t, l, 0, 2, Link{Loss: 1})
	send(a, b, "lost")
	send(b, a, "the other way")
	receive(a, "the other way")
	set(t, l, 0, 2, Link{})
	send(a, b, "healed")
	receive(b, "healed")
}

// TestNoWayOut checks that a host's only route leads to the lab's subnet.
func TestNoWayOut(t *testing.T) {
	h := open(t, 2).Hosts()[1]
	if err := h.Do(func() error {
		text, err := os.ReadFile("/proc/thread-self/net/route")
		routes := parseRoutes(string(text))
		if lines := strings.Count(string(text), "\n"); lines != 2 || len(routes) != 1 || !routes[0].Contains(netip.MustParseAddr(h.Address())) {
			t.Errorf("the routes of %s are\n%s", h.Address(), text)
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}

func TestEnter(t *testing.T) {
	open(t, 1)
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), asGuest+"=1")
	said, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(said, []byte("1 route, <nil>")) && !bytes.Contains(said, []byte("build it with CGO_ENABLED=0")) {
		t.Errorf("%v: %s", err, said)
	}
}

func TestOpenRefuses(t *testing.T) {
	for _, n := range []int{0, HostsMax + 1} {
		if _, err := Open(Options{Hosts: n}); err == nil {
			t.Errorf("a lab of %d hosts", n)
		}
	}
}
