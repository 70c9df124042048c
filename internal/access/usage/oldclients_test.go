package usage

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"
)

func TestOldClientsAreBoundedAndForgotten(t *testing.T) {
	m, now := New(), time.Duration(0)
	m.now = func() time.Duration { return now }
	note := func(user string) {
		(&Caller{meter: m, user: user, from: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}}).NoteOld()
	}
	for i := range 100 {
		note(fmt.Sprint("app", i))
	}
	now += OldClientsKept
	note("app0")
	if all := m.OldClients(); len(all) != oldClientsMax+1 || !slices.Contains(all, "others") {
		t.Errorf("the clients are %q", all)
	}
	now += time.Second
	if all := m.OldClients(); !slices.Equal(all, []string{"app0 at 127.0.0.1"}) {
		t.Errorf("later, the clients are %q", all)
	}
}
