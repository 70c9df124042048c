package takeover

import (
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/kv"
)

// msg encodes pairs of a field number and an int, a string or a message.
func msg(pairs ...any) (m message) {
	for p := range slices.Chunk(pairs, 2) {
		switch id := protowire.Number(p[0].(int)); v := p[1].(type) {
		case int:
			m = protowire.AppendVarint(protowire.AppendTag(m, id, protowire.VarintType), uint64(v))
		case string:
			m = protowire.AppendString(protowire.AppendTag(m, id, protowire.BytesType), v)
		case message:
			m = protowire.AppendBytes(protowire.AppendTag(m, id, protowire.BytesType), v)
		}
	}
	return m
}

// effectOf judges committed requests against a database with the lease 7, the key k=v and the
// deleted key "gone".
func effectOf(guarded bool, requests ...message) effect {
	log := &raftLog{commit: uint64(len(requests))}
	for i, r := range requests {
		log.addEntry(entry{term: 2, index: uint64(i + 1), data: r})
	}
	t := &tail{compacted: 2, guarded: guarded, leases: map[uint64]bool{7: true}, changes: func(yield func(*kv.Change, error) bool) {
		gone := kv.KeyValue{Key: kv.Key("gone")}
		k := kv.KeyValue{Key: kv.Key("k"), Value: []byte("v"), Version: 2, CreateRevision: 3, ModRevision: 4, Lease: 7}
		_ = yield(&kv.Change{KeyValue: gone}, nil) && yield(&kv.Change{KeyValue: k}, nil) && yield(&kv.Change{KeyValue: gone, Deleted: true}, nil)
	}}
	index, behind := t.reflected(0, log)
	if index < log.commit && !behind {
		return unknown
	}
	return changedIf(behind)
}

func putIf(compare ...any) message {
	return msg(requestTxn, msg(1, msg(compare...), 2, msg(2, msg(1, "x")), 3, msg(1, msg(1, "x"))))
}

func TestEffectsOfEntries(t *testing.T) {
	grant := func(id int) message { return msg(requestGrant, msg(1, 60, 2, id)) }
	revoke := func(id int) message { return msg(requestRevoke, msg(1, id)) }
	put := func(lease int) message { return msg(requestPut, msg(1, "x", 3, lease)) }
	for want, cases := range map[effect]map[string][]message{
		unchanged: {
			"a start":                  {nil, msg(1, 9, requestV2, "PUT", 3, "/0/version", 4, "3.4.0")},
			"a missing lease":          {put(8)},
			"a stored lease":           {grant(7)},
			"an expired lease":         {grant(8), revoke(8)},
			"deleting nothing":         {msg(requestDelete, msg(1, "gone")), msg(requestDelete, msg(1, "a", 2, "k"))},
			"failed comparisons":       {putIf(2, 1, 3, "k"), putIf(1, 1, 3, "k", 4, 2), putIf(2, 3, 3, "k", 7, "w")},
			"a missing key's value":    {putIf(1, 3, 2, 3, 3, "gone", 7, "w")},
			"a compaction that it has": {msg(requestCompaction, msg(1, 2))},
		},
		changed: {
			"a put":               {nil, put(0), nil},
			"a put with a lease":  {put(7)},
			"a grant":             {grant(8)},
			"a second grant":      {grant(8), revoke(8), grant(8)},
			"a revocation":        {revoke(7)},
			"a deletion":          {msg(requestDelete, msg(1, "k"))},
			"an open range":       {msg(requestDelete, msg(1, "a", 2, "\x00"))},
			"a creation":          {putIf(2, 1, 3, "gone")},
			"an equal revision":   {putIf(2, 2, 3, "k", 6, 4)},
			"an equal lease":      {putIf(2, 4, 3, "k", 8, 7)},
			"a lower version":     {putIf(1, 2, 3, "k", 4, 3)},
			"an equal value":      {putIf(2, 3, 3, "k", 7, "v")},
			"a nested else block": {msg(requestTxn, msg(1, msg(3, "k"), 3, msg(4, msg(2, msg(3, msg(1, "k"))))))},
		},
		unknown: {
			"a put with a brief lease": {grant(8), put(8), revoke(8)},
			"a renewed lease":          {revoke(7), grant(7)},
			"a put during an alarm":    {put(0), msg(requestAlarm, msg(1, 2))},
			"a new user":               {msg(1100, msg(1, "root")), nil},
			"a later compaction":       {msg(requestCompaction, msg(1, 3))},
			"a comparison of a range":  {putIf(3, "k", 64, "l")},
			"a malformed request":      {{0xff}},
		},
	} {
		for name, requests := range cases {
			if got := effectOf(false, requests...); got != want {
				t.Errorf("%s has the effect %d, want %d", name, got, want)
			}
			if want != unchanged && effectOf(true, requests...) != unknown {
				t.Errorf("%s has a known effect, although it may have been denied", name)
			}
		}
	}
}

func TestOldCrashDoesNotBlockTheMove(t *testing.T) {
	o := unpack(t, "old")
	noError(t, os.WriteFile(filepath.Join(o.walDir(), "1.tmp"), nil, 0o600))
	m := open(t, o)
	noError(t, m.Agree([][]byte{m.Offer()}, false))
}

const storeOfOne = `{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"1":{"Children":
	{"raftAttributes":{"Value":"{\"peerURLs\":[\"http://one:1\"]}"}}}}}}}}}}`

func snapshotFile(store string, index int) message {
	body := msg(1, store, 2, msg(2, index))
	return msg(1, int(crc32.Checksum(body, castagnoli)), 2, body)
}

func TestCurrentMembers(t *testing.T) {
	change := func(index uint64, kind, id int) entry {
		return entry{index: index, ofMembers: true, data: msg(2, kind, 3, id)}
	}
	for name, x := range map[string]struct {
		entries []entry // after a snapshot at 5, and committed up to 7
		want    []uint64
	}{
		"restored":               {[]entry{{index: 6}, {index: 7}}, []uint64{1}},
		"added, and rejected":    {[]entry{change(6, 3, 2), change(7, 0, 9)}, []uint64{1, 2}},
		"removed":                {[]entry{change(6, 0, 2), change(7, 1, 2)}, []uint64{1}},
		"an uncommitted removal": {[]entry{change(6, 0, 2), {index: 7}, change(8, 1, 2)}, []uint64{1, 2}},
		"an overwritten removal": {[]entry{change(6, 0, 2), change(7, 1, 2), {index: 7}}, []uint64{1, 2}},
		"a gap":                  {[]entry{{index: 7}}, []uint64{2, 3}},
		"a short log":            {[]entry{{index: 6}}, []uint64{2, 3}},
	} {
		log := &raftLog{commit: 7}
		for _, e := range x.entries {
			log.addEntry(e)
		}
		var got []uint64
		for _, m := range currentMembers([]snapshot.Member{{ID: 2}, {ID: 3}}, parseRaftSnapshot(snapshotFile(storeOfOne, 5)), log, 7) {
			got = append(got, m.ID)
		}
		if !slices.Equal(got, x.want) {
			t.Errorf("%s: the members are %v, want %v", name, got, x.want)
		}
	}
}

func FuzzRequestsAndSnapshots(f *testing.F) {
	f.Add([]byte(putIf(2, 3, 3, "k", 7, "v")))
	f.Add([]byte(storeOfOne))
	f.Fuzz(func(t *testing.T, b []byte) {
		if effectOf(false, b, msg(requestPut, msg(1, "x"))) == unchanged {
			t.Error("a request hides the put that follows it")
		}
		for _, file := range []message{b, snapshotFile(string(b), 1)} {
			for _, m := range parseRaftSnapshot(file).members {
				if m.ID == 0 || len(m.PeerURLs) == 0 {
					t.Errorf("the member %+v is incomplete", m)
				}
			}
		}
	})
}
