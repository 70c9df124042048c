package takeover

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
)

// openSurvivor opens a member whose peers have no address at which anything could respond.
func openSurvivor(t *testing.T, o Options) *Move {
	t.Helper()
	m := open(t, o)
	for i := range m.member.peers {
		m.member.peers[i].PeerURLs = nil
	}
	return m
}

func TestDroppedMembersStayDropped(t *testing.T) {
	o := unpack(t, "a")
	m := openSurvivor(t, o)
	noError(t, m.DropOthers())
	noError(t, m.Agree([][]byte{m.Offer()}, false))
	m.close()
	restarted, err := Open(t.Context(), o, true)
	noError(t, err)
	defer restarted.close()
	if _, others := restarted.PeerURLs(); others != nil || !bytes.Equal(restarted.Offer(), m.Offer()) {
		t.Errorf("after a restart during the import, the others are %v, and the offer is %s", others, restarted.Offer())
	}
}

func TestCrashedSurvivorNeedsNoOtherMember(t *testing.T) {
	wantError(t, openSurvivor(t, unpack(t, "crashed")).DropOthers(), "start etcd itself with the flag")
}

func TestMajorityThatHasRunIsNotRestored(t *testing.T) {
	a, b := open(t, unpack(t, "a")), open(t, unpack(t, "b"))
	restored := func(m *Move) []byte {
		m.member.Term, m.member.Acknowledged = restoredTerm, m.member.Applied
		encoded, err := json.Marshal(m.member.offer)
		noError(t, err)
		return encoded
	}
	wantError(t, a.Agree([][]byte{a.Offer(), b.Offer()}, false), "kvd was started for")
	wantError(t, a.Agree([][]byte{restored(a), b.Offer()}, false), "etcd has run on the data")
	noError(t, a.Agree([][]byte{restored(a), restored(b)}, false))
}

func TestSnapshotsOfOneRevisionAreCompared(t *testing.T) {
	restored := func(name, key string) *Move {
		o := unpack(t, name)
		db, err := os.ReadFile(o.database())
		noError(t, err)
		noError(t, os.WriteFile(o.database(), bytes.ReplaceAll(db, []byte("leased"), []byte(key)), 0o600))
		m := open(t, o)
		m.member.Term, m.member.Acknowledged = restoredTerm, m.member.Applied
		m.member.Digest, err = m.member.digest(t.Context())
		noError(t, err)
		m.offer, err = json.Marshal(m.member.offer)
		noError(t, err)
		return m
	}
	a, same, other := restored("a", "leased"), restored("b", "leased"), restored("b", "rented")
	noError(t, a.Agree([][]byte{a.Offer(), same.Offer()}, false))
	if n := a.Restored([][]byte{a.Offer(), other.Offer()}); n != 1 {
		t.Errorf("%d members have the snapshot of a", n)
	}
	a.member.Members = []uint64{a.member.Member, other.member.Member}
	other.member.Members = a.member.Members
	_, err := choose(a.member.offer, []offer{a.member.offer, other.member.offer})
	wantError(t, err, "restored from different snapshots")
}
