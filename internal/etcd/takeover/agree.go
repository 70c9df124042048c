package takeover

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// revisionMin is the lowest revision of an imported keyspace. It is above the revision of a new
// keyspace, so that the revision shows whether the import is complete even if etcd had no keys.
const revisionMin = 2

// restoredTerm is the Raft term that etcdutl writes. The first election raises it.
const restoredTerm = 1

// Offer implements host.Founding.
func (m *Move) Offer() []byte { return m.offer }

// Agree implements host.Founding. It accepts the founders if all have etcd's data and one database
// has every acknowledged write, or if they are a majority that was restored from one snapshot.
func (m *Move) Agree(encoded [][]byte, formed bool) error {
	switch o := &m.options; {
	case m.member == nil && formed: // a new store replaces the one that took part in the move
		return m.write(m.decision)
	case m.member == nil:
		return kv.Errorf(kv.Denied, "%s shows that kvd has served from this directory, but its store %s is empty, and no other member has one; put the store back, or restore a snapshot into an empty directory; to start without any data, delete %[1]s", o.memberDir(), o.StoreDir)
	case formed: // a restore can have the same IDs, and even the same data, as the cluster's import
		return kv.Errorf(kv.Denied, "%s holds data of etcd, such as a restored snapshot, but other members run a kvd cluster that did not import it; to restore it, stop all members, restore the snapshot into an empty directory on each, and start them; to join them without it, move that directory away", o.memberDir())
	}
	offers := make([]offer, len(encoded))
	for i, b := range encoded {
		_ = json.Unmarshal(b, &offers[i]) // a node without etcd's data offers nothing
	}
	own := m.member.offer
	next := decision{Cluster: own.Cluster, Offer: string(m.offer), Database: m.fingerprint}
	if m.Restored(encoded) == len(encoded) && len(encoded) > len(own.Members)/2 {
		return m.AgreeToRestore()
	}
	newest, err := choose(own, offers)
	if err != nil {
		return err
	}
	next.Revision = max(newest.Revision, revisionMin)
	next.Importer = newest.Name
	next.Imports = newest.Member == own.Member
	return m.record(next)
}

// choose returns the member whose database is imported. Every founder reaches the same result.
func choose(own offer, offers []offer) (offer, error) {
	for _, o := range offers {
		if o.Cluster == 0 {
			return o, kv.Errorf(kv.Denied, "a member of etcd cluster %x has started kvd without etcd's data directory; start it with that directory, or if the directory is lost, start etcd again and run etcdctl member remove first", own.Cluster)
		}
		if o.Cluster != own.Cluster {
			return o, kv.Errorf(kv.Denied, "member %q has data of etcd cluster %x, but member %q of cluster %x; check the members' data directories", own.Name, own.Cluster, o.Name, o.Cluster)
		}
	}
	restored := slices.IndexFunc(offers, func(o offer) bool { return o.Term == restoredTerm })
	if ran := slices.IndexFunc(offers, func(o offer) bool { return o.Term > restoredTerm }); restored >= 0 && ran >= 0 {
		return own, kv.Errorf(kv.Denied, "member %q was restored from a snapshot, but etcd has run on the data of member %q; restore the snapshot on every member, or start etcd again and replace the restored member", offers[restored].Name, offers[ran].Name)
	}
	// The lowest member ID breaks a tie, so the order of the offers does not matter.
	newest := slices.MaxFunc(offers, func(a, b offer) int {
		return cmp.Or(cmp.Compare(a.Applied, b.Applied), cmp.Compare(b.Member, a.Member))
	})
	present := make([]uint64, len(offers))
	for i, o := range offers {
		present[i] = o.Member
	}
	slices.Sort(present)
	// Any member may have acknowledged a write that no database has, so all must be present.
	if !slices.Equal(present, slices.Sorted(slices.Values(newest.Members))) {
		return newest, kv.Errorf(kv.Denied, "the etcd cluster has the members %x, but kvd was started for %x; %s", newest.Members, present, stopCleanly)
	}
	for _, o := range offers {
		if o.Acknowledged > newest.Applied {
			return newest, kv.Errorf(kv.Denied, "etcd's databases may lack acknowledged writes, as after a crash: the log of member %q reaches entry %d, but the newest database only entry %d; %s", o.Name, o.Acknowledged, newest.Applied, stopCleanly)
		}
		if o.untouched() && newest.untouched() && !o.sameSnapshot(&newest) {
			return newest, kv.Errorf(kv.Corruption, "etcd's members disagree: %q and %q were restored from different snapshots, of revisions %d and %d; restore the same file on every member", o.Name, newest.Name, o.Revision, newest.Revision)
		}
		if o.Revision > newest.Revision || o.Applied == newest.Applied && o.Revision != newest.Revision {
			return newest, kv.Errorf(kv.Corruption, "etcd's members disagree: %q has revision %d at log entry %d, but %q has revision %d at entry %d; start etcd again, compare them with etcdctl endpoint hashkv, and replace the member that is wrong", o.Name, o.Revision, o.Applied, newest.Name, newest.Revision, newest.Applied)
		}
	}
	return newest, nil
}
