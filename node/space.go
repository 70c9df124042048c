package node

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// space refuses writes that add data before they fill the disks of a quorum (rule S14). A full
// quorum could not even commit the deletion that would make room.
//
// Every node reports its room, the free bytes beyond its headroom, with its health. A node that
// reports none, because it runs an older release or has no headroom, has unlimited room.
type space struct {
	loop      *loop
	retention *retention
	rooms     map[kv.NodeID]room // including this node's
	least     int64              // of all rooms

	// Bytes admitted in the current window and in the one before. The reports may not show them yet.
	admitted, before int64
	windowEnd        kv.Instant
}

type room struct {
	bytes int64
	at    kv.Instant
}

const (
	unlimitedRoom = math.MaxInt64
	// roomWindow covers a measurement of the disk and a heartbeat, each of which comes every 100 ms.
	roomWindow = 250 * time.Millisecond
	// roomStaleAfter is when a silent node stops counting as a place for writes.
	roomStaleAfter = kv.Instant(3 * time.Second)
	// roomShare is the part of the room that one node admits between reports. Each byte is stored in
	// the log and in the engine, and other leaders write to the same disks.
	roomShare = 8
	// roomOverdraft is how far a write may reach into the headroom, so that the room does reach 0 and
	// all writers get the same error.
	roomOverdraft = 1 << 20
)

// Room passes in how many bytes this node's disks can take before they reach into their headroom.
func (n *Node) Room(now kv.Instant, bytes int64) {
	n.at(now)
	n.health.space.set(n.loop.id.Node, max(bytes, 0))
}

// OutOfSpace reports whether this loop's replica of a partition would refuse all new data if it led.
func (n *Node) OutOfSpace(p kv.PartitionID) bool {
	r := n.loop.replicas[p]
	return r != nil && n.health.space.roomFor(r.group) == 0
}

func (s *space) set(n kv.NodeID, bytes int64) {
	was, known := s.rooms[n]
	s.rooms[n] = room{bytes, s.loop.now}
	if s.least = min(s.least, bytes); known && was.bytes == s.least && bytes > was.bytes {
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

// report adds this node's room to its health.
func (s *space) report(h *replication.Health) {
	own, known := s.rooms[s.loop.id.Node]
	h.Room, h.RoomKnown = own.bytes, known
}

// of returns the room of a node, or -1 if it is silent.
func (s *space) of(n kv.NodeID) int64 {
	switch r, known := s.rooms[n]; {
	case !known && (n == s.loop.id.Node || s.loop.id.Version() < kv.VersionHealth):
		return unlimitedRoom
	case !known, n != s.loop.id.Node && s.loop.now > r.at+roomStaleAfter:
		return -1
	default:
		return r.bytes
	}
}

// ofQuorum returns the most that a majority of the voters can take. If the majority is silent,
// space is not the reason why writes fail.
func (s *space) ofQuorum(voters []kv.NodeID) int64 {
	rooms := make([]int64, 0, 8)
	for _, n := range voters {
		rooms = append(rooms, s.of(n))
	}
	slices.Sort(rooms)
	if len(rooms) == 0 || rooms[(len(rooms)-1)/2] < 0 {
		return unlimitedRoom
	}
	return rooms[(len(rooms)-1)/2]
}

// roomFor returns the room of a partition. It may fill a minority of its disks, unless the core
// needs one of those for its own quorum.
func (s *space) roomFor(g *replication.Group) int64 {
	voters, bytes := make([]kv.NodeID, 0, 8), int64(unlimitedRoom)
	for _, id := range g.Conf().Voters {
		n := g.NodeOf(kv.ReplicaID(id))
		voters = append(voters, n)
		if own := s.of(n); own >= 0 && slices.Contains(s.retention.coreVoters, n) {
			bytes = min(bytes, max(own, s.ofQuorum(s.retention.coreVoters)))
		}
	}
	return min(bytes, s.ofQuorum(voters))
}

// admit counts a request to a leader, or returns why it is refused.
func (s *space) admit(g *replication.Group, req *kv.Request) *kv.Error {
	if s.least == unlimitedRoom {
		return nil
	}
	var bytes int64
	req.EachWrite(func(key kv.Key, n int, grows bool) {
		// The sweeper must be able to move entries of the expiry index. A new one comes with its key.
		if grows && (key == nil || key.Keyspace() != s.retention.expiry) {
			bytes += int64(n)
		}
	})
	if bytes == 0 {
		return nil
	}
	if now := s.loop.now; now >= s.windowEnd {
		if s.before, s.admitted = s.admitted, 0; now >= s.windowEnd.Add(roomWindow) {
			s.before = 0
		}
		s.windowEnd = now.Add(roomWindow)
	}
	if room := s.least; !s.fits(bytes, room) || s.spent(room) {
		switch room = s.roomFor(g); {
		case !s.fits(bytes, room):
			return &kv.Error{Kind: kv.DiskFull, What: kv.SpaceLimit, LimitValue: room, Got: 2 * bytes, Partition: req.Partition, Message: fmt.Sprintf(
				"the disks of partition %d are too full for %d more bytes, and nothing was written: free some space on the nodes that kvcli status names, "+
					"add nodes, drop a keyspace, or delete keys and wait until old versions are collected", req.Partition, bytes)}
		case s.spent(room):
			return kv.Errorf(kv.Unavailable, "the disks of partition %d are nearly full: try again in a moment, when the newest writes are counted", req.Partition)
		}
	}
	s.admitted += bytes
	return nil
}

func (*space) fits(bytes, room int64) bool { return room > 0 && bytes-roomOverdraft <= room/2 }

// spent reports whether this loop has used its share of a room since that was measured.
func (s *space) spent(room int64) bool {
	return (s.admitted+s.before)*int64(s.loop.id.Loops) > max(room/roomShare, roomOverdraft)
}
