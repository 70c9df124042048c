package lab

import (
	"math/rand/v2"
	"time"
)

// Link describes the path from one host to another. The reverse direction is a separate link.
type Link struct {
	Delay time.Duration // added to each packet
	Loss  float64       // fraction of packets dropped; 1 cuts the link
}

// waitingMax bounds the packets in flight on a link. Further packets are dropped, as by a real
// switch.
const waitingMax = 10_000

// links schedules packet delivery. All times are relative to the start of the hub.
type links struct {
	all  [][]line // by sender and receiver
	rand *rand.Rand
	free [][]byte // reusable buffers of delivered packets
}

// line is a link with its packets in flight.
type line struct {
	Link
	waiting []packet // in send order, which is also delivery order
	first   int      // index of the next packet to deliver
}

type packet struct {
	due  time.Duration
	data []byte
}

func newLinks(hosts int, r *rand.Rand) *links {
	l := &links{all: make([][]line, hosts), rand: r}
	for i := range l.all {
		l.all[i] = make([]line, hosts)
	}
	return l
}

// send queues a copy of a packet on a link, unless the link drops it.
func (l *links) send(now time.Duration, from, to int, data []byte) {
	way := &l.all[from][to]
	if len(way.waiting)-way.first >= waitingMax || way.Loss > 0 && l.rand.Float64() < way.Loss {
		return
	}
	due := now + way.Delay
	if n := len(way.waiting); n > way.first {
		due = max(due, way.waiting[n-1].due) // preserve the order if the delay was reduced
	}
	var buffer []byte
	if n := len(l.free); n > 0 {
		buffer = l.free[n-1]
		l.free = l.free[:n-1]
	}
	way.waiting = append(way.waiting, packet{due, append(buffer[:0], data...)})
}

// deliver calls hand for each packet that is due. hand must not retain data, because the buffer is
// reused.
func (l *links) deliver(now time.Duration, hand func(to int, data []byte)) {
	for from := range l.all {
		for to := range l.all[from] {
			way := &l.all[from][to]
			for way.first < len(way.waiting) && way.waiting[way.first].due <= now {
				data := way.waiting[way.first].data
				hand(to, data)
				l.free = append(l.free, data)
				way.first++
			}
			way.compact()
		}
	}
}

// compact removes the delivered packets once they make up half of the queue.
func (w *line) compact() {
	if 2*w.first >= len(w.waiting) {
		w.waiting = w.waiting[:copy(w.waiting, w.waiting[w.first:])]
		w.first = 0
	}
}

// next returns when the next packet is due. ok is false if no packet is in flight.
func (l *links) next() (at time.Duration, ok bool) {
	for _, ways := range l.all {
		for i := range ways {
			if w := &ways[i]; w.first < len(w.waiting) && (!ok || w.waiting[w.first].due < at) {
				at, ok = w.waiting[w.first].due, true
			}
		}
	}
	return at, ok
}
