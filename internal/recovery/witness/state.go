package witness

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"math"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// branchesMax is the number of branches that a witness remembers of each peer.
const branchesMax = 8

// Verdict is a witness's judgment of the history that a peer presents.
type Verdict int

const (
	// Continues means that the witness knows of nothing that the peer has lost.
	Continues Verdict = iota
	// RolledBack means that the peer has lost durable records, and must give up its replicas.
	RolledBack
	// Forked means that the peer has lost durable records, and has served since. Both the peer and
	// the witness may hold the only copy of acknowledged writes (rule L97).
	Forked
)

// State is a node's own history and its memory of its peers. The zero value is ready to use. It is
// not safe for concurrent use.
type State struct {
	Own History
	// RolledBack is set from a witness's verdict until GiveUp.
	RolledBack bool
	// Outdated lists the replicas that GiveUp has stopped for good. It is never modified in place.
	Outdated map[kv.PartitionID]kv.ReplicaID
	// Contradiction, if not empty, explains why this node holds writes that the cluster may have lost.
	// The node must then not run.
	Contradiction string

	peers map[kv.NodeID][]History // one per branch; the one that was presented last comes first
}

// Begin starts a run at the end of the recovered log. The state must be durable before the log is
// written. Runs that left no record are dropped, so that a crash loop does not erase the history.
func (s *State) Begin(id, end uint64) {
	runs := slices.DeleteFunc(slices.Clone(s.Own.Runs), func(r Run) bool { return r.First >= end })
	s.Own.Runs = append(runs[max(len(runs)-runsMax+1, 0):], Run{ID: id, First: end})
	s.Own.End = end
}

// Serve marks the current run as served, and reports whether that is a change.
func (s *State) Serve() bool {
	if s.Own.Current().Served {
		return false
	}
	s.Own = s.Own.served()
	return true
}

// GiveUp records that the given replicas, which are all that the directory holds, must never run
// again, and starts a new branch.
func (s *State) GiveUp(branch uint64, replicas map[kv.PartitionID]kv.ReplicaID) {
	s.Own = History{Branch: branch}
	s.RolledBack = false
	s.Outdated = replicas
}

// Judge compares the history that a peer presents with this node's memory.
func (s *State) Judge(peer kv.NodeID, h History) Verdict {
	known, ok := s.remembered(peer, h.Branch)
	switch {
	// A process that was accepted before may present an earlier end, because handshakes can be late.
	case !ok || len(h.Runs) == 0 || known.has(h.Current().ID) || !h.lacks(known):
		return Continues
	case h.servedSince(known):
		return Forked
	}
	return RolledBack
}

// Disagrees returns a node of which another witness remembers a different history, or 0. Either
// memory may be outdated, so it counts only if two served copies of a directory wrote the same record.
func (s *State) Disagrees(other *State) kv.NodeID {
	for _, peer := range other.witnessed() {
		for _, theirs := range other.peers[peer] {
			if ours, _ := s.remembered(peer, theirs.Branch); ours.servedApart(theirs) && theirs.servedApart(ours) {
				return peer
			}
		}
	}
	return 0
}

// witnessed returns the sorted IDs of the peers that s remembers.
func (s *State) witnessed() []kv.NodeID { return slices.Sorted(maps.Keys(s.peers)) }

// Clone returns a copy that later changes of s do not affect.
func (s *State) Clone() State {
	c := *s
	c.peers = map[kv.NodeID][]History{}
	for _, peer := range s.witnessed() {
		c.peers[peer] = slices.Clone(s.peers[peer])
	}
	return c
}

func (s *State) remembered(peer kv.NodeID, branch uint64) (History, bool) {
	for _, h := range s.peers[peer] {
		if h.Branch == branch {
			return h, true
		}
	}
	return History{}, false
}

// Remember stores a history that Judge has accepted.
func (s *State) Remember(peer kv.NodeID, h History) {
	// A late handshake must not lower the remembered end, or a rollback to that point would pass.
	if known, _ := s.remembered(peer, h.Branch); len(h.Runs) == 0 || h.End < known.End {
		return
	}
	if s.peers == nil {
		s.peers = map[kv.NodeID][]History{}
	}
	others := slices.DeleteFunc(s.peers[peer], func(o History) bool { return o.Branch == h.Branch })
	s.peers[peer] = append([]History{h}, others[:min(len(others), branchesMax-1)]...)
}

// Advance records the progress of a peer's current run. It reports whether the state should be saved
// promptly, because the run has written its first records or has begun to serve.
func (s *State) Advance(peer kv.NodeID, run, end uint64, served bool) (save bool) {
	for i, h := range s.peers[peer] {
		if r := h.Current(); r.ID == run {
			save = h.End == r.First
			h.End = max(h.End, end)
			if served && !r.Served {
				save, h = true, h.served()
			}
			s.peers[peer][i] = h
		}
	}
	return save
}

// Branched reports whether several copies of a peer's directory are known to have run.
func (s *State) Branched(peer kv.NodeID) bool { return len(s.peers[peer]) > 1 }

// Retain drops the memory of the nodes that a registry, which is sorted by ID, has forgotten.
func (s *State) Retain(registry []kv.NodeInfo) {
	maps.DeleteFunc(s.peers, func(peer kv.NodeID, _ []History) bool {
		i, found := slices.BinarySearchFunc(registry, peer, func(n kv.NodeInfo, id kv.NodeID) int {
			return cmp.Compare(n.ID, id)
		})
		return !found && i < len(registry) // a higher ID may have just joined
	})
}

// magic starts an encoded State; its last byte is the format. docs/format.md has the layout.
const magic = "KVDWITN1"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Testimony returns the encoded histories for a peer that is starting. A node that contradicts the
// cluster gives none, or it would stop the others as well.
func (s *State) Testimony() []byte {
	if s.Contradiction != "" {
		return nil
	}
	return (&State{Own: s.Own, peers: s.peers}).Encode()
}

// OwnTestimony is like Testimony, but omits the histories of the peers.
func (s *State) OwnTestimony() []byte {
	return (&State{Own: s.Own, Contradiction: s.Contradiction}).Testimony()
}

// Encode returns the state with a checksum. Equal states have equal encodings.
func (s *State) Encode() []byte {
	b := kv.AppendString(appendFlag(s.Own.Append([]byte(magic)), s.RolledBack), s.Contradiction)
	b = binary.AppendUvarint(b, uint64(len(s.Outdated)))
	for _, p := range slices.Sorted(maps.Keys(s.Outdated)) {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(p)), uint64(s.Outdated[p]))
	}
	for _, peer := range slices.Sorted(maps.Keys(s.peers)) {
		for _, h := range s.peers[peer] {
			b = h.Append(binary.AppendUvarint(b, uint64(peer)))
		}
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// Decode decodes the result of State.Encode.
func Decode(b []byte) (State, error) {
	n := len(b) - crc32.Size
	if n < len(magic) || string(b[:len(magic)]) != magic ||
		crc32.Checksum(b[:n], castagnoli) != binary.BigEndian.Uint32(b[n:]) {
		return State{}, kv.Errorf(kv.Corruption, "it has a wrong header or checksum")
	}
	d := kv.NewDecoder("the witness file", b[len(magic):n])
	s := State{
		Own: DecodeHistory(d), RolledBack: d.Uvarint(1) == 1, Contradiction: d.String(n),
		Outdated: map[kv.PartitionID]kv.ReplicaID{}, peers: map[kv.NodeID][]History{},
	}
	for range d.Count(n, 2) {
		p := kv.PartitionID(d.Uvarint(math.MaxUint64))
		s.Outdated[p] = kv.ReplicaID(d.Uvarint(math.MaxUint64))
	}
	for d.Err() == nil && d.More() {
		peer, h := kv.NodeID(d.Uvarint(math.MaxUint64)), DecodeHistory(d)
		if len(h.Runs) == 0 {
			d.Fail("the history of node %d has no run", peer)
		}
		s.peers[peer] = append(s.peers[peer], h)
	}
	return s, d.Finish()
}
