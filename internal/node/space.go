package node

import (
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// space rejects writes that add data before they can fill the disks of a quorum (rule S14). A
// quorum with full disks could not even commit a deletion to free space.
//
// Every node includes its room in its health report. Room is the number of free bytes beyond the
// reserved headroom. A node that omits the figure, as it does without a configured headroom, counts
// as having unlimited room.
type space struct {
	loop      *loop
	retention *retention
	rooms     map[kv.NodeID]room // free bytes beyond the headroom on each node, including this one
	least     int64              // minimum over rooms

	// admitted and before are the bytes admitted in the current and the previous window. The nodes'
	// reports may not reflect them yet.
	admitted, before int64
	windowEnd        kv.Instant
}

type room struct {
	bytes int64
	at    kv.Instant
}

const (
	unlimitedRoom = math.MaxInt64
	// roomWindow is long enough for one disk measurement and one heartbeat, each of which occurs
	// every 100 ms.
	roomWindow = 250 * time.Millisecond
	// roomStaleAfter is how long after its last report a node stops counting as having free disk
	// space.
	roomStaleAfter = kv.Instant(3 * time.Second)
	// Between two reports, one node admits writes for at most 1/roomShare of the available disk
	// space, because each byte is stored in both the log and the engine, and other leaders write to
	// the same disks.
	roomShare = 8
	// roomOverdraft is how many bytes a write may extend into the disk's reserved headroom. It lets
	// the available space actually reach 0, so that all writers get the same error.
	roomOverdraft = 1 << 20
)

// Room reports how many bytes this node's disks can accept before they reach their reserved
// headroom.
func (n *Node) Room(now kv.Instant, bytes int64) {
	n.at(now)
	n.space.set(n.loop.id.Node, max(bytes, 0))
}

// OutOfSpace reports whether this loop's replica of a partition would reject all new data if it
// were the leader.
func (n *Node) OutOfSpace(p kv.PartitionID) bool {
	r := n.loop.replicas[p]
	return r != nil && n.space.roomFor(r.group) == 0
}

func (s *space) set(n kv.NodeID, bytes int64) {
	was, known := s.rooms[n]
	s.rooms[n] = room{bytes, s.loop.now}
	s.least = min(s.least, bytes)
	if known && was.bytes == s.least && bytes > was.bytes {
		s.least = bytes
		for _, r := range s.rooms {
			s.least = min(s.least, r.bytes)
		}
	}
}

func (s *space) reported(from kv.NodeID, h *replication.Health) {
	if h.RoomKnown {
		s.set(from, h.Room)
	} else {
		s.set(from, unlimitedRoom)
	}
}

// report adds this node's available disk space to its health report.
func (s *space) report(h *replication.Health) {
	own, known := s.rooms[s.loop.id.Node]
	h.Room = own.bytes
	h.RoomKnown = known
}

// of returns the number of bytes that a node's disks can accept, or -1 if the node is not
// reporting.
func (s *space) of(n kv.NodeID) int64 {
	switch r, known := s.rooms[n]; {
	case !known && n == s.loop.id.Node:
		return unlimitedRoom
	case !known, n != s.loop.id.Node && s.loop.now > r.at+roomStaleAfter:
		return -1
	default:
		return r.bytes
	}
}

// ofQuorum returns the number of bytes that a majority of the voters can accept. If a majority is
// not reporting, it returns unlimitedRoom, because writes will then fail for a reason other than
// space.
func (s *space) ofQuorum(voters []kv.NodeID) int64 {
	rooms := make([]int64, 0, 8)
	for _, n := range voters {
		rooms = append(rooms, s.of(n))
	}
	slices.Sort(rooms)
	// The voters from this index on are the smallest majority with the most room.
	if len(rooms) == 0 || rooms[(len(rooms)-1)/2] < 0 {
		return unlimitedRoom
	}
	return rooms[(len(rooms)-1)/2]
}

// roomFor returns the number of bytes that a partition can accept. A partition may fill the disks
// of a minority of its voters, unless the core needs one of those disks for its own quorum.
func (s *space) roomFor(g *replication.Group) int64 {
	voters, bytes := make([]kv.NodeID, 0, 8), int64(unlimitedRoom)
	for _, id := range g.Conf().Voters {
		n := g.NodeOf(kv.ReplicaID(id))
		voters = append(voters, n)
		// A voter of the core limits the partition only if both it and the core's majority are
		// short.
		if own := s.of(n); own >= 0 && slices.Contains(s.retention.coreVoters, n) {
			bytes = min(bytes, max(own, s.ofQuorum(s.retention.coreVoters)))
		}
	}
	return min(bytes, s.ofQuorum(voters))
}

// admit counts a leader's request against the available disk space, or returns the error with which
// to reject it.
func (s *space) admit(g *replication.Group, req *kv.Request) *kv.Error {
	if s.least == unlimitedRoom {
		return nil
	}
	var bytes int64
	req.EachWrite(func(key kv.Key, n int, grows bool) {
		// Writes to the expiry index are exempt, so that the sweeper of expired keys can always
		// move its entries. A new entry is written together with its key, which is counted.
		if grows && (key == nil || key.Keyspace() != s.retention.expiry) {
			bytes += int64(n)
		}
	})
	if bytes == 0 {
		return nil
	}
	if now := s.loop.now; now >= s.windowEnd {
		s.before = s.admitted
		s.admitted = 0
		if now >= s.windowEnd.Add(roomWindow) {
			s.before = 0
		}
		s.windowEnd = now.Add(roomWindow)
	}
	// No partition has less room than the fullest node. The usual write fits even there, which
	// saves computing the room of its own partition.
	if room := s.least; !s.fits(bytes, room) || s.spent(room) {
		room = s.roomFor(g)
		switch {
		case !s.fits(bytes, room):
			e := &kv.Error{
				Kind:       kv.DiskFull,
				What:       kv.SpaceLimit,
				LimitValue: room,
				Got:        2 * bytes,
				Partition:  req.Partition,
			}
			return e.WithMessage("the disks of partition %d are too full for %d more bytes", req.Partition, bytes).
				WithRemedy(", and nothing was written: free some space on the nodes that kvcli status names, " +
					"add nodes, drop a keyspace, or delete keys and wait until old versions are collected")
		case s.spent(room):
			return kv.Errorf(kv.Unavailable, "the disks of partition %d are nearly full", req.Partition).
				WithRemedy("; try again in a moment, after recent writes have been accounted for")
		}
	}
	s.admitted += bytes
	return nil
}

// fits allows a write half of the room, because it is stored in both the log and the engine.
func (*space) fits(bytes, room int64) bool { return room > 0 && bytes-roomOverdraft <= room/2 }

// spent reports whether this loop has used up its share of the available disk space since that was
// measured.
//
// The loops of a node do not see each other's writes, so each assumes that all admit as much.
func (s *space) spent(room int64) bool {
	return (s.admitted+s.before)*int64(s.loop.id.Loops) > max(room/roomShare, roomOverdraft)
}
