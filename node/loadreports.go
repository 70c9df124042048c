package node

import (
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// loadReports tell the core's leader what this loop has to do: by that leaders go where they work best
// (placement/gather.go).
type loadReports struct {
	loop    *loop
	locator *coreLocator
	draws   *draws
	latest  int  // CPU in use, in thousandths
	usual   int  // the same, smoothed
	known   bool // the world measures it
	disk    kv.DiskSpace
	at      kv.Instant
}

// inUse learns how much is in use.
func (x *loadReports) inUse(thousandths int) {
	x.latest, x.known = thousandths, true
	x.usual += (thousandths - x.usual) / 4
}

// speaks reports whether the core is told anything.
func (x *loadReports) enabled() bool {
	const since = kv.Version(8) // of the cluster
	return x.known && x.loop.id.Version() >= since
}

// moved tells that an administrator has moved a leader.
func (x *loadReports) moved(p kv.PartitionID) {
	if to := x.locator.leader(); to != 0 && x.enabled() {
		x.loop.send(to, Message{LeaderMoved: &core.LeaderMoved{Partition: p}})
	}
}

// send follows a report of the replicas, unless the last time was a moment ago.
func (x *loadReports) send(to kv.NodeID) {
	const soonest = reportInterval - reportInterval/10
	span := x.loop.now - x.at
	if !x.enabled() || span < soonest {
		return
	}
	x.at = x.loop.now
	// Work that comes shows at once, so that no leader is sent where there is no room any more.
	rep := &core.LoadReport{Loop: x.loop.id.Loop, CPU: max(x.latest, x.usual), Draw: time.Duration(x.draws.took.least()), Disk: x.disk}
	for _, r := range x.loop.active {
		if !r.leading {
			continue
		}
		r.demand.measure(span)
		if requests, draws := r.demand.requests.perSecond(), r.demand.draws.perSecond(); requests > 0 {
			rep.Partitions = append(rep.Partitions, core.PartitionLoad{
				Partition: r.group.Partition(), Requests: requests, Written: int64(r.demand.bytes.perSecond()), Draws: draws, Writers: r.demand.writers.shares(r.demand.writes),
				Stored: r.stored(),
			})
		}
	}
	x.loop.send(to, Message{LoadReport: rep})
}

// demand is what the leader of a partition is asked for. Whoever counts only adds one.
type demand struct {
	requests, draws, writes rate
	bytes                   rate // of what it has proposed
	writers                 writers
}

// request counts one. A client that writes has most to gain from a leader nearby: each of its writes waits for it.
// A client's copy of a Prepare is not counted: the coordinator's own comes, too.
func (d *demand) request(q *kv.Request) {
	if q.Prepare != nil && q.Prepare.Ahead {
		return
	}
	d.requests.count++
	if q.Prepare != nil {
		d.draws.count++ // who coordinates the transaction draws, and waits for this; once, whether a Stage follows or not
	}
	if q.Writes() {
		d.writes.count++
		if q.Locality != "" {
			d.writers.add(q.Locality)
		}
	}
}

func (d *demand) measure(span kv.Instant) {
	d.requests.measure(span)
	d.draws.measure(span)
	d.writes.measure(span)
	d.bytes.measure(span)
	d.writers.measure(span)
}

// rate is how often something happened lately.
type rate struct {
	count int64 // since it was last measured
	milli int64 // a thousand seconds; smoothed
}

func (r *rate) measure(span kv.Instant) {
	now := min(r.count, 1<<33) * int64(time.Second) / max(int64(span)/1000, 1)
	r.milli += (now - r.milli) / 4 // about half of it is news of the last second
	r.count = 0
}

func (r *rate) perSecond() int { return int(r.milli / 1000) }

// quickest is the least of what took some time in the last seconds. What took longer has waited for more than the way.
type windowedMin struct {
	now, before kv.Instant // 0 = nothing was measured
	since       kv.Instant // of now
}

const minWindow = kv.Instant(5 * time.Second)

func (q *windowedMin) add(now, took kv.Instant) {
	if now-q.since >= minWindow {
		q.before, q.now, q.since = q.now, 0, now
	}
	if took = max(took, 1); q.now == 0 || took < q.now {
		q.now = took
	}
}

func (q *windowedMin) least() kv.Instant {
	if q.now == 0 || q.before == 0 {
		return max(q.now, q.before)
	}
	return min(q.now, q.before)
}

func appendLoadReport(b []byte, r *core.LoadReport) []byte {
	b = words(b, uint64(r.Loop), uint64(r.CPU), uint64(r.Draw), uint64(r.Disk.Free), uint64(r.Disk.Total), uint64(len(r.Partitions)))
	for _, x := range r.Partitions {
		b = words(b, uint64(x.Partition), uint64(x.Requests), uint64(x.Written), uint64(x.Draws), uint64(x.Stored), uint64(len(x.Writers)))
		for _, w := range x.Writers {
			b = words(kv.AppendString(b, w.Locality), uint64(w.Share))
		}
	}
	return b
}

// decodeLoadReport refuses figures with which the planner could not count.
func decodeLoadReport(d *kv.Decoder) *core.LoadReport {
	const most, mostBytes = 1 << 30, 1<<63 - 1
	r := &core.LoadReport{Loop: loopNumber(d), CPU: int(d.Uvarint(most)), Draw: time.Duration(d.Uvarint(uint64(time.Hour)))}
	r.Disk = kv.DiskSpace{Free: int64(d.Uvarint(mostBytes)), Total: int64(d.Uvarint(mostBytes))}
	for range d.Count(reportEntriesMax, 5) {
		x := core.PartitionLoad{Partition: kv.PartitionID(word(d)), Requests: int(d.Uvarint(most)), Written: int64(d.Uvarint(mostBytes)), Draws: int(d.Uvarint(most))}
		x.Stored = int64(d.Uvarint(mostBytes))
		for range d.Count(writersMax, 2) {
			x.Writers = append(x.Writers, placement.WriteShare{Locality: d.String(kv.LocalityBytesMax), Share: int(d.Uvarint(1000))})
		}
		r.Partitions = append(r.Partitions, x)
	}
	return r
}
