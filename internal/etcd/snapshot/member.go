package snapshot

import (
	"encoding/binary"
	"encoding/json"

	"github.com/kvd-db/kvd/kv"
)

// Keys in the bucket "meta" that locate the database in etcd's Raft log.
const (
	metaIndex = "consistent_index"
	metaTerm  = "term" // since etcd 3.5
)

// Applied returns the index of the last Raft entry that the database records as applied. etcd 3.4
// does not record entries that change no key, so for its files exact is false, and later entries
// may have been applied too.
func (f *File) Applied() (index uint64, exact bool, err error) {
	err = f.each(bucketMeta, func(name, value []byte) error {
		switch string(name) {
		case metaTerm:
			exact = true
		case metaIndex:
			if len(value) != 8 {
				return kv.Errorf(kv.Invalid, "the file is damaged: %s has the invalid value %x", name, value)
			}
			index = binary.BigEndian.Uint64(value)
		}
		return nil
	})
	return index, exact, err
}

// Member is a member of the etcd cluster that wrote a file. The JSON names are etcd's.
type Member struct {
	ID       uint64   `json:"id"`
	Name     string   `json:"name"` // empty if the member has never started
	PeerURLs []string `json:"peerURLs"`
	Learner  bool     `json:"isLearner"`
}

// Members returns the members that the file lists.
func (f *File) Members() (all []Member, err error) {
	err = f.each(bucketMembers, func(id, value []byte) error {
		var m Member
		if json.Unmarshal(value, &m) != nil || m.ID == 0 || len(m.PeerURLs) == 0 {
			return kv.Errorf(kv.Invalid, "the file is damaged: invalid record of member %.32q", id)
		}
		all = append(all, m)
		return nil
	})
	return all, err
}
