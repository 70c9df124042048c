package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// loadReports reports this loop's load to the core's leader, which uses it to place leaders where
// they perform best (placement/colocate.go).
type loadReports struct {
	loop       *loop
	locator    *coreLocator
	timestamps *timestampRequests
	latest     int  // latest CPU utilization, in thousandths
	usual      int  // smoothed CPU utilization
	known      bool // the host measures CPU utilization
	cpus       int  // thousandths of a CPU that the node may use; 0 if unknown
	refusing   bool // the host refuses requests for overload
	disk       kv.DiskSpace
	at         kv.Instant
}

// Capacity reports how many thousandths of a CPU the node may use. If the host never calls it,
// replicas are not moved to balance load.
func (n *Node) Capacity(now kv.Instant, thousandths int) {
	n.at(now)
	n.core.load.cpus = thousandths
}

// Refusing reports whether the node has refused requests for overload in the last few seconds. The
// node cannot tell, because those requests do not reach it.
func (n *Node) Refusing(now kv.Instant, refusing bool) {
	n.at(now)
	n.core.load.refusing = refusing
}

// inUse records the current CPU utilization.
func (x *loadReports) inUse(thousandths int) {
	x.latest = thousandths
	x.known = true
	x.usual += (thousandths - x.usual) / 4
}

// moved notifies the core that an administrator has moved a partition's leader.
func (x *loadReports) moved(p kv.PartitionID) {
	if to := x.locator.leader(); to != 0 {
		x.loop.send(to, Message{LeaderMoved: &core.LeaderMoved{Partition: p}})
	}
}

// send sends a load report after a replica report, unless one was sent very recently.
func (x *loadReports) send(to kv.NodeID) {
	const soonest = reportInterval - reportInterval/10
	span := x.loop.now - x.at
	if !x.known || span < soonest {
		return
	}
	x.at = x.loop.now
	// Report a rise in load immediately, so that no leader is moved to a node that is already busy.
	rep := &core.LoadReport{
		Loop:          x.loop.id.Loop,
		CPU:           max(x.latest, x.usual),
		OracleLatency: x.timestamps.distance(),
		Disk:          x.disk,
		Capacity:      x.cpus,
		Refusing:      x.refusing && x.loop.id.Version() >= kv.VersionSafeDefaults,
	}
	for _, r := range x.loop.active {
		if !r.leading {
			continue
		}
		r.demand.measure(span)
		if requests, timestamps := r.demand.requests.perSecond(), r.demand.timestamps.perSecond(); requests > 0 {
			rep.Partitions = append(rep.Partitions, core.PartitionLoad{
				Partition:         r.group.Partition(),
				Requests:          requests,
				Written:           int64(r.demand.bytes.perSecond()),
				TimestampRequests: timestamps,
				Writers:           r.demand.writers.shares(r.demand.writes),
				Stored:            r.stored(),
			})
		}
	}
	x.loop.send(to, Message{LoadReport: rep})
}

// demand tracks the request rates of a partition's leader. Recording an event costs only an
// increment.
type demand struct {
	requests, timestamps, writes rate
	bytes                        rate // bytes proposed
	writers                      writers
}

// request counts a request. Writes are also counted by locality, because a writing client gains the
// most from a nearby leader: each of its writes waits for that leader.
func (d *demand) request(q *kv.Request) {
	d.requests.count++
	if q.Prepare != nil || q.Read.Validates() {
		// The transaction's coordinator requests a timestamp and waits for this partition. Count
		// that as one timestamp request, whether or not a Stage request follows.
		d.timestamps.count++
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
	d.timestamps.measure(span)
	d.writes.measure(span)
	d.bytes.measure(span)
	d.writers.measure(span)
}

// rate is an exponentially smoothed event rate.
type rate struct {
	count int64 // events since the last measurement
	milli int64 // smoothed rate, in events per 1000 seconds
}

func (r *rate) measure(span kv.Instant) {
	now := min(r.count, 1<<33) * int64(time.Second) / max(int64(span)/1000, 1)
	// The last second accounts for about half of the value.
	r.milli += (now - r.milli) / 4
	r.count = 0
}

func (r *rate) perSecond() int { return int(r.milli / 1000) }

func appendLoadReport(b []byte, r *core.LoadReport) []byte {
	b = words(b, uint64(r.Loop), uint64(r.CPU), uint64(r.OracleLatency))
	b = words(b, uint64(r.Disk.Free), uint64(r.Disk.Total), uint64(len(r.Partitions)))
	for _, x := range r.Partitions {
		b = words(b, uint64(x.Partition), uint64(x.Requests), uint64(x.Written), uint64(x.TimestampRequests))
		b = words(b, uint64(x.Stored), uint64(len(x.Writers)))
		for _, w := range x.Writers {
			b = words(kv.AppendString(b, w.Locality), uint64(w.Share))
		}
	}
	if r.Capacity != 0 {
		b = words(b, uint64(r.Capacity))
		if r.Refusing {
			b = words(b, 1)
		}
	}
	return b
}

// decodeLoadReport decodes a load report. It rejects values too large for the planner's arithmetic.
func decodeLoadReport(d *kv.Decoder) *core.LoadReport {
	const most, mostBytes = 1 << 30, 1<<63 - 1
	r := &core.LoadReport{
		Loop:          loopNumber(d),
		CPU:           int(d.Uvarint(most)),
		OracleLatency: time.Duration(d.Uvarint(uint64(time.Hour))),
	}
	r.Disk = kv.DiskSpace{Free: int64(d.Uvarint(mostBytes)), Total: int64(d.Uvarint(mostBytes))}
	for range d.Count(reportEntriesMax, 5) {
		x := core.PartitionLoad{
			Partition:         kv.PartitionID(word(d)),
			Requests:          int(d.Uvarint(most)),
			Written:           int64(d.Uvarint(mostBytes)),
			TimestampRequests: int(d.Uvarint(most)),
		}
		x.Stored = int64(d.Uvarint(mostBytes))
		for range d.Count(writersMax, 2) {
			x.Writers = append(x.Writers, placement.WriteShare{
				Locality: d.String(kv.LocalityBytesMax),
				Share:    int(d.Uvarint(1000)),
			})
		}
		r.Partitions = append(r.Partitions, x)
	}
	if d.More() {
		r.Capacity = int(d.Uvarint(most))
		if r.Capacity == 0 {
			d.Fail("a load report has a capacity of 0")
		}
	}
	if d.More() {
		r.Refusing = d.Uvarint(1) == 1
		if !r.Refusing {
			d.Fail("a load report ends with a flag that is not set")
		}
	}
	return r
}
