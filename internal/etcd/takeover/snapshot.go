package takeover

import (
	"encoding/json"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
)

// raftSnapshot is the content of a file member/snap/*.snap: etcd's version 2 store at a log index.
// The zero value is the state before the first entry.
type raftSnapshot struct {
	index   uint64
	members map[uint64]snapshot.Member
	v2Keys  bool // clients have stored keys through the version 2 API
}

// readRaftSnapshot returns the newest usable snapshot in dir. Like etcd, it skips damaged files.
func readRaftSnapshot(dir string) raftSnapshot {
	files, _ := os.ReadDir(dir) // without a snapshot, the database decides
	for _, f := range slices.Backward(files) {
		if filepath.Ext(f.Name()) == ".snap" {
			b, _ := os.ReadFile(filepath.Join(dir, f.Name())) // a short read fails the checksum
			if s := parseRaftSnapshot(b); len(s.members) > 0 {
				return s
			}
		}
	}
	return raftSnapshot{}
}

// v2Node is a key or a directory of the version 2 store.
type v2Node struct {
	Value    string
	Children map[string]v2Node
}

func parseRaftSnapshot(file message) raftSnapshot {
	sum, body := file.get(1).number, file.get(2).data
	data, metadata := body.get(1).data, body.get(2).data
	var store struct{ Root v2Node }
	if sum != uint64(crc32.Checksum(body, castagnoli)) || json.Unmarshal(data, &store) != nil {
		return raftSnapshot{}
	}
	cluster, keys := store.Root.Children["0"], store.Root.Children["1"]
	s := raftSnapshot{
		index: metadata.get(2).number, members: map[uint64]snapshot.Member{}, v2Keys: len(keys.Children) > 0,
	}
	for name, node := range cluster.Children["members"].Children {
		var m snapshot.Member
		for _, attributes := range node.Children {
			_ = json.Unmarshal([]byte(attributes.Value), &m) // the result is checked below
		}
		m.ID, _ = strconv.ParseUint(name, 16, 64)
		if m.ID == 0 || len(m.PeerURLs) == 0 {
			return raftSnapshot{}
		}
		s.members[m.ID] = m
	}
	return s
}

// currentMembers corrects the members that a database lists. Up to 3.5, etcd takes its members from
// the snapshot and the log, and a restore or --force-new-cluster can leave former ones in the
// database. If the log does not lead from the snapshot to the database, the list stays as it is,
// because an omitted member may have acknowledged writes.
func currentMembers(listed []snapshot.Member, s raftSnapshot, log *raftLog, applied uint64) (all []snapshot.Member) {
	committed := max(log.commit, applied)
	if log.first > s.index+1 || s.index > committed || max(log.last, s.index) < applied {
		return listed
	}
	current := map[uint64]snapshot.Member{}
	maps.Copy(current, s.members)
	take := func(id uint64) { // an addition that etcd has rejected is in the log, but not in the database
		if i := slices.IndexFunc(listed, func(m snapshot.Member) bool { return m.ID == id }); i >= 0 {
			current[id] = listed[i]
		}
	}
	for id := range s.members {
		take(id)
	}
	for _, e := range log.entries {
		switch kind, id := e.memberChange(); {
		case !e.ofMembers || e.index <= s.index:
		case kind == addVoter || kind == addLearner:
			take(id)
		case kind == removeMember && e.index <= committed:
			delete(current, id)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(current)) {
		all = append(all, current[id])
	}
	return all
}
