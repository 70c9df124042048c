package etcd

import (
	"crypto/sha256"
	"io"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestMembers: the list names all members with the addresses that clients use, and each tells the same of itself.
func TestMembers(t *testing.T) {
	u := newUser(t)
	list, err := u.MemberList(u.ctx)
	u.check(err)
	ids := map[string]uint64{}
	for _, m := range list.Members {
		if m.ID == 0 || m.Name == "" || m.IsLearner || len(m.ClientURLs) != 1 || len(m.PeerURLs) != 1 {
			t.Errorf("a member is %+v", m)
		}
		ids[m.ClientURLs[0]] = m.ID
	}
	var leaders []uint64
	for _, url := range shared.Endpoints() {
		s, err := u.Status(u.ctx, url)
		u.check(err)
		if s.Header.MemberId != ids[url] || s.Header.ClusterId != list.Header.ClusterId || s.Header.ClusterId == 0 {
			t.Errorf("%s is member %x of cluster %x; the list says %x of %x", url, s.Header.MemberId, s.Header.ClusterId, ids[url], list.Header.ClusterId)
		}
		if !strings.HasPrefix(s.Version, "3.") || s.DbSize <= 0 || s.RaftIndex == 0 || s.RaftTerm == 0 || s.IsLearner || len(s.Errors) > 0 {
			t.Errorf("%s says %+v", url, s)
		}
		leaders = append(leaders, s.Leader)
	}
	if leaders = slices.Compact(leaders); len(leaders) != 1 || leaders[0] == 0 {
		t.Errorf("the members name the leaders %x", leaders)
	}
	u.check(u.Sync(u.ctx)) // the client goes on with the list's addresses
	if got := u.Endpoints(); len(got) != len(shared.Members) {
		t.Errorf("the client has the endpoints %q", got)
	}
	u.put("a", "1")
}

// TestMembersAnswerAlike: whatever member is asked, the answer is the newest; and what one alone has comes to that.
func TestMembersAnswerAlike(t *testing.T) {
	for _, m := range shared.Members {
		one := newUserOf(t, m.URL())
		one.put("a", m.Address)
		for _, o := range shared.Members {
			other := newUserOf(t, o.URL())
			if got := string(other.get("a").Kvs[0].Value); got != m.Address {
				t.Errorf("%s has %s; want %s", o.Address, got, m.Address)
			}
			for late := true; late; { // a serializable read may be, but not for ever
				r := other.get("a", clientv3.WithSerializable())
				late = len(r.Kvs) == 0 || string(r.Kvs[0].Value) != m.Address
			}
		}
	}
}

// TestHashKV: all members have the same, as their digests tell, at each revision that is still there.
func TestHashKV(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	u.put("a", "2")
	last := u.delete("a").Header.Revision
	hashes := map[int64][]uint32{}
	for revision := last - 1; revision <= last; revision++ {
		for _, m := range shared.Members {
			newUserOf(t, m.URL()).get("a") // the member has the newest now
			r, err := u.HashKV(u.ctx, m.URL(), revision)
			u.check(err)
			hashes[revision] = append(hashes[revision], r.Hash)
		}
		if len(slices.Compact(hashes[revision])) != 1 {
			t.Errorf("the members' digests at revision %d are %x", revision, hashes[revision])
		}
	}
	if hashes[last-1][0] == hashes[last][0] {
		t.Error("the digests before and after a change are the same")
	}
	_, err := u.HashKV(u.ctx, shared.Members[0].URL(), last+1)
	u.fails(rpctypes.ErrFutureRev, err)
}

// TestSnapshot: a snapshot is a stream that ends with its sha256.
func TestSnapshot(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	stream, err := u.Snapshot(u.ctx)
	u.check(err)
	defer stream.Close()
	all, err := io.ReadAll(stream)
	u.check(err)
	end := len(all) - sha256.Size
	if end <= 0 {
		t.Fatalf("the snapshot has %d bytes", len(all))
	}
	if sum := sha256.Sum256(all[:end]); string(sum[:]) != string(all[end:]) {
		t.Errorf("the snapshot of %d bytes does not end with its sha256", len(all))
	}
}

// TestUpkeep: what programs that keep etcd clean ask for.
func TestUpkeep(t *testing.T) {
	u := newUser(t)
	alarms, err := u.AlarmList(u.ctx)
	u.check(err)
	if len(alarms.Alarms) > 0 {
		t.Errorf("there are the alarms %v", alarms.Alarms)
	}
	_, err = u.AlarmDisarm(u.ctx, &clientv3.AlarmMember{})
	u.check(err)
	_, err = u.Defragment(u.ctx, shared.Members[0].URL())
	u.check(err)
	auth, err := u.AuthStatus(u.ctx)
	u.check(err)
	if auth.Enabled {
		t.Error("users are asked for passwords")
	}
}
