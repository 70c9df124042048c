package passwords

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/peer"
)

func fromClient(ctx context.Context, host byte, port int) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host), Port: port}})
}

func hashOf(t *testing.T, password string) []byte {
	hash, err := Process.Hash(t.Context(), password, bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}

func TestClientsTakeTurns(t *testing.T) { synctest.Test(t, testPasswordTurns) }

// testPasswordTurns floods the queue from four connections of one address. Another connection of
// that address then waits for one check of each, and another address for only one.
func testPasswordTurns(t *testing.T) {
	p, finish := newChecker(1, 400), make(chan struct{})
	var order []string
	check := func(name string, host byte, port int) {
		go func() {
			err := p.InTurn(fromClient(t.Context(), host, port), func() { order = append(order, name); <-finish })
			if err != nil && (name != "flood" || err != ErrBusy) {
				t.Errorf("%s: %v", name, err)
			}
		}()
		synctest.Wait()
	}
	for i := range 199 {
		check("flood", 1, i%4)
	}
	check("neighbor", 1, 5)
	for i := range 300 {
		check("flood", 1, i%4)
	}
	check("other", 2, 1)
	if len(order) != 1 {
		t.Errorf("%d checks run at once", len(order))
	}
	close(finish)
	synctest.Wait()
	if len(order) != 201 || slices.Index(order, "other") != 1 || slices.Index(order, "neighbor") > 5 || len(p.queues) != 0 {
		t.Errorf("%d checks ran, starting with %v; %d queues are left", len(order), order[:8], len(p.queues))
	}
}

func TestRememberedPasswordsMatchOnlyTheirHash(t *testing.T) {
	p, first, second := newChecker(1, 4), hashOf(t, "first"), hashOf(t, "second")
	costly := []byte(strings.Replace(string(first), "$04$", "$31$", 1))
	for i, c := range []struct {
		hash     []byte
		password string
		want     bool
	}{{first, "first", true}, {first, "first", true}, {first, "second", false}, {second, "first", false}, {nil, "", false}, {costly, "first", false}} {
		if got, err := p.Matches(t.Context(), c.hash, c.password); got != c.want || err != nil {
			t.Errorf("check %d: got %v, %v", i, got, err)
		}
	}
}
