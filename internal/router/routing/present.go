package routing

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Moment is a reading of a client's two clocks.
type Moment struct {
	Monotonic  kv.Instant
	WallMillis int64
}

// since returns the time that has passed since an earlier moment. The monotonic clock may stop while
// the machine is suspended, and the wall clock may be set back, so the larger difference counts.
func (m Moment) since(earlier Moment) time.Duration {
	return max(time.Duration(m.Monotonic-earlier.Monotonic),
		time.Duration(m.WallMillis-earlier.WallMillis)*time.Millisecond)
}

// Dating keeps the youngest timestamp whose age is known, from which bounds on staleness are counted
// (rule T13). The arrival of a timestamp says nothing about its age, because a node that is cut off
// keeps sending its last one.
type Dating struct {
	drawn kv.Drawn
	asked Moment // when the client sent the request that returned drawn
}

// Learn records the response to a request that was sent at asked. Counting from then includes any
// delay in the network.
func (d *Dating) Learn(x kv.Drawn, asked, now Moment) {
	// The younger timestamp wins, and not the later response. A node that is cut off from the
	// oracle reports an old one, which would only widen the allowance for drift.
	if x.Timestamp != 0 && (d.drawn.Timestamp == 0 || x.Age+now.since(asked) <= d.age(now)) {
		d.drawn = x
		d.asked = asked
	}
}

func (d *Dating) age(now Moment) time.Duration { return d.drawn.Age + now.since(d.asked) }

// Present estimates cluster time. observed is the client's newest timestamp, which it has had for the
// duration held.
func (d *Dating) Present(now Moment, observed kv.Timestamp, held time.Duration) Present {
	p := Present{Observed: observed, millis: now.WallMillis}
	if d.drawn.Timestamp != 0 {
		p.Dated = true
		p.Age = d.age(now)
		p.millis = d.drawn.Timestamp.UnixMillis() + p.Age.Milliseconds()
	}
	if observed != 0 { // cluster time may have stepped forward
		p.millis = max(p.millis, observed.UnixMillis()+held.Milliseconds())
	}
	return p
}

// Present is an estimate of cluster time that does not lag, unless clocks are wrong.
type Present struct {
	Observed kv.Timestamp
	// Dated is set if the estimate rests on a timestamp of known Age, and not on the client's wall clock.
	Dated  bool
	Age    time.Duration
	millis int64
}

// Drift returns the most by which monotonic clocks can have understated Age, if they run 1% slow (rule L3).
func (p Present) Drift() time.Duration { return p.Age / 99 }

// ago returns the timestamp of d ago, or 0 if that precedes all timestamps.
func (p Present) ago(d time.Duration) kv.Timestamp {
	if millis := p.millis - d.Milliseconds(); millis > 0 {
		return kv.MakeTimestamp(millis, p.Observed.Counter())
	}
	return 0
}

// NotBefore returns the oldest timestamp whose state is at most d old. It returns 0 if no observed
// timestamp is that recent, so that only a strong read meets the bound.
func (p Present) NotBefore(d time.Duration) kv.Timestamp {
	t := max(p.ago(d-p.Drift()), 1)
	if t >= p.Observed {
		return 0
	}
	return t
}

// exactSlack is how much older than requested an exactly stale read may be. It saves a request to the
// oracle when the observed timestamp is only one heartbeat behind.
const exactSlack = 250 * time.Millisecond

// Exactly returns the timestamp of d ago, or 0 if that precedes all timestamps. Only timestamps up to
// an allocated one are safe to read at. If the observed timestamp is too old, Exactly returns it and false.
func (p Present) Exactly(d time.Duration) (_ kv.Timestamp, ok bool) {
	t := p.ago(d)
	return min(t, p.Observed), p.Observed != 0 && t.UnixMillis() <= p.Observed.UnixMillis()+exactSlack.Milliseconds()
}
