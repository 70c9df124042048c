package lab

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

// arrivals delivers the packets that are due and returns them as "to:data".
func (l *links) arrivals(now time.Duration) []string {
	var all []string
	l.deliver(now, func(to int, data []byte) { all = append(all, fmt.Sprintf("%d:%s", to, data)) })
	return all
}

func seeded() *rand.Rand { return rand.New(rand.NewPCG(1, 1)) }

func TestPacketsAreLate(t *testing.T) {
	l := newLinks(3, seeded())
	if _, ok := l.next(); ok {
		t.Error("a packet is on its way before one was sent")
	}
	l.all[0][1].Delay, l.all[1][0].Delay = 3*ms, 1*ms
	l.send(0, 0, 1, []byte("there"))
	l.send(1*ms, 1, 0, []byte("back"))
	l.send(1*ms, 2, 0, []byte("at once"))
	for _, step := range []struct {
		now  time.Duration
		want []string
		next time.Duration // -1: none
	}{
		{1 * ms, []string{"0:at once"}, 2 * ms},
		{2*ms - 1, nil, 2 * ms},
		{2 * ms, []string{"0:back"}, 3 * ms},
		{9 * ms, []string{"1:there"}, -1},
	} {
		if got := l.arrivals(step.now); !slices.Equal(got, step.want) {
			t.Errorf("at %v %q arrives, want %q", step.now, got, step.want)
		}
		if at, ok := l.next(); ok != (step.next >= 0) || ok && at != step.next {
			t.Errorf("after %v the next one is due at %v, %v; want %v", step.now, at, ok, step.next)
		}
	}
}

// TestOrder checks that a link delivers packets intact, in order and exactly once while its delay
// changes.
func TestOrder(t *testing.T) {
	const packets = 5000
	l, r := newLinks(2, seeded()), seeded()
	var got, want []string
	now := time.Duration(0)
	for i := range packets {
		now += time.Duration(r.IntN(1000)) * time.Microsecond
		l.all[0][1].Delay = time.Duration(r.IntN(20)) * ms
		text := fmt.Sprint("packet ", i, "........"[:r.IntN(8)])
		l.send(now, 0, 1, []byte(text))
		want = append(want, "1:"+text)
		got = append(got, l.arrivals(now)...)
	}
	if len(got) == 0 || len(got) == packets {
		t.Errorf("%d of %d packets have arrived while others were sent: the test tests nothing", len(got), packets)
	}
	if got = append(got, l.arrivals(now+20*ms)...); !slices.Equal(got, want) {
		t.Errorf("%d packets arrive, not the %d that were sent in their order", len(got), len(want))
	}
}

func TestLoss(t *testing.T) {
	l := newLinks(2, seeded())
	l.all[0][1].Loss = 0.25
	for range 4000 {
		l.send(0, 0, 1, nil)
		l.send(0, 1, 0, nil)
	}
	there, back := 0, 0
	for _, a := range l.arrivals(0) {
		if a == "1:" {
			there++
		} else {
			back++
		}
	}
	if there < 2900 || there > 3100 || back != 4000 {
		t.Errorf("of 4000 packets %d arrive over a link that loses a quarter, and %d over one that loses none", there, back)
	}
}

// TestCut checks that a cut affects only one direction, and only packets sent after it.
func TestCut(t *testing.T) {
	l := newLinks(2, seeded())
	l.all[0][1].Delay = ms
	l.send(0, 0, 1, []byte("before"))
	l.all[0][1].Loss = 1
	l.send(0, 0, 1, []byte("lost"))
	l.send(0, 1, 0, []byte("back"))
	l.all[0][1].Loss = 0
	l.send(0, 0, 1, []byte("after"))
	if got, want := l.arrivals(ms), []string{"1:before", "1:after", "0:back"}; !slices.Equal(got, want) {
		t.Errorf("%q arrives, want %q", got, want)
	}
}

func TestFullLink(t *testing.T) {
	l := newLinks(2, seeded())
	for range waitingMax + 5 {
		l.send(0, 0, 1, nil)
	}
	if n := len(l.arrivals(0)); n != waitingMax {
		t.Errorf("%d packets arrive, want %d", n, waitingMax)
	}
	l.send(0, 0, 1, []byte("one more"))
	if got := l.arrivals(0); !slices.Equal(got, []string{"1:one more"}) {
		t.Errorf("after a link was full %q arrives", got)
	}
}
