package core

import (
	"bytes"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// These tests cover the encoding of commands and of the stored state, and malformed input.

func sampleCommands() []command {
	init, err := newInitCluster(7, founders(3), 3)
	if err != nil {
		panic(err)
	}
	return []command{
		init,
		&join{Address: "host:7000", Locality: "region=x,zone=y", Nonce: 1 << 60},
		&createKeyspace{Name: "a", Scheme: kv.SchemeRange, SplitAt: [][]byte{[]byte("m")}, Placement: [][]kv.NodeID{{1, 2, 3}, {3, 1, 2}}, Retention: 10 * time.Minute},
		&dropKeyspace{Keyspace: 300}, &keyspaceReady{Keyspace: 1}, &forgetKeyspace{Keyspace: 2},
		&putDescriptor{Descriptor: SystemDescriptor(founders(3))},
		&extendBound{Bound: kv.MakeTimestamp(1_700_000_000_000, 0)},
		&forgetNode{Node: 300}, &setVoters{Voters: 5}, &setKeyspace{Keyspace: 300, Retention: 10 * time.Minute},
		&reserveSplit{Partition: 2}, &replicasCreated{Partition: 300}, &addEvents{Events: []kv.Event{{At: 5, Kind: "k", Partition: 2, Node: 3, Text: "why"}}},
		&setDuty{Node: 3, Duty: kv.DutyLeaving}, &retireNode{Node: 3}, &setQuota{Keyspace: 1, BytesMax: 1 << 30},
		&changeUser{Action: kv.UserGrant, Name: "app", Grant: kv.Grant{Verb: kv.VerbWrite, Keyspace: 1, Prefix: []byte("p")}},
		&recordTime{Step: 60_000, Unverified: kv.TimeRange{From: 5, To: 300}},
		&sealKeyspace{dropKeyspace{Keyspace: 300}}, &endSealing{Keyspaces: []kv.KeyspaceID{2, 300}, Drained: true}, &dismissLost{Through: 300},
		&saveLost{Writes: []kv.LostWrite{{ID: kv.TxID{1}, AsOf: 5, Dropped: 3, Key: kv.Key("key"), Kind: kv.WritePut, Value: []byte("v")}}},
		&setCompaction{Keyspace: 1, Keep: kv.AutoCompaction{Age: 1 << 40, Revisions: 7}},
		&recordBackup{Destination: "s3://b/p", Restorable: 1 << 50, Continuous: true},
		&changeEtcdAuth{
			Keyspace: 300, Action: kv.EtcdReplace, ByAdmin: true, Actor: "a", User: "u", Role: "r", PasswordHash: []byte("h"), NoPassword: true,
			Permission: kv.EtcdPermission{Access: kv.EtcdWrite, Key: []byte("k"), End: []byte("l")}, TokenKey: kv.EtcdTokenKey{1},
			Auth: kv.EtcdAuth{
				Enabled: true, Revision: 300, Users: []kv.EtcdUser{{Name: "u", PasswordHash: []byte("h"), Roles: []string{"r"}}},
				Roles: []kv.EtcdRole{{Name: "r", Permissions: []kv.EtcdPermission{{Key: []byte("k")}}}},
			},
		},
		&changeMember{action: kv.MemberAdd, node: 300, learnersMax: 2, record: memberRecord{stage: stageLearner, name: "n", peerURLs: []string{"u"}}},
		&markComparison{ID: comparisonBits},
		&recordComparison{Partition: 2, Generation: 1, At: 1 << 50, Alarm: alarm{copiesFrom: 4, outvoted: []kv.ReplicaID{2}, text: "why"}},
		&recreateKeyspace{createKeyspace: createKeyspace{Name: "a", Scheme: kv.SchemeHash, Placement: [][]kv.NodeID{{1}}}, At: 1 << 50},
		&beginTimeline{ID: 300},
		&settleDisplaced{Node: 300, Returned: true},
		&recordContradiction{Node: 2, Why: "why"},
		&setReplicas{Keyspace: 300, Replicas: 5}, withReplicas(&createKeyspace{Name: "a", Scheme: kv.SchemeHash}, 5),
		&reserveMerge{Lower: 2, Upper: 300}, &decideMerge{Merged: 300, Term: 4, Requested: true}, &forgetMerge{mergeTarget{300}}, &keepBoundary{mergeTarget{2}},
		&restrict{Restriction: kv.Restriction{User: "app", Requests: 1, Bytes: limitMax, Connections: 3, Protected: true}, Fields: restrictBytes},
		&createInheriting{
			createKeyspace: createKeyspace{Name: "a", Scheme: kv.SchemeRevisioned, Placement: [][]kv.NodeID{{1}}}, Replicas: 5,
			Etcd: kv.KeyspaceEtcdAuth{TokenKey: kv.EtcdTokenKey{1}, Auth: kv.EtcdAuth{Enabled: true, Revision: 300}},
		},
		&createInheriting{createKeyspace: createKeyspace{Name: "a", Scheme: kv.SchemeRevisioned, Placement: [][]kv.NodeID{{1}}}, Etcd: kv.KeyspaceEtcdAuth{TokenKey: kv.EtcdTokenKey{1}}, At: 7, stamped: true},
	}
}

func TestCommandCodec(t *testing.T) {
	for i, c := range sampleCommands() {
		b := encodeCommand(proposed{number: uint64(i * 100), command: c})
		got, err := decodeCommand(b)
		if err != nil {
			t.Fatalf("decoding %T failed: %v", c, err)
		}
		if got.number != uint64(i*100) || !reflect.DeepEqual(got.command, c) {
			t.Errorf("%T %+v was decoded as %+v", c, c, got.command)
		}
		for n := range len(b) {
			if _, err := decodeCommand(b[:n]); kv.KindOf(err) != kv.Corruption {
				t.Errorf("%T: the first %d of %d bytes: %v, want corruption", c, n, len(b), err)
			}
		}
	}
}

// The encodings are stored, so any change needs a new format number.
func TestCommandGolden(t *testing.T) {
	want := []string{
		"\x01\x00\x00\x00\x00\x00\x00\x00\x00\x07\x03\x03\x01\x01\x02n1\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x02\x02n2\x00\x00\x00\x00\x00\x00\x00\x00\x02\x01\x01\x03\x02n3\x00\x00\x00\x00\x00\x00\x00\x00\x03\x01\x01\x01\x00\x04\x00\x00\x00\x00\x04\x00\x00\x00\x01\x01\x04\x03\x01\x01\x01\x02\x02\x01\x03\x03\x01\adefault\x01\x00\x01\x03\x01\x02\x03\x00",
		"\x02\x01\thost:7000\x0fregion=x,zone=y\x10\x00\x00\x00\x00\x00\x00\x00",
		"\x03\x02\x01a\x01\x01\x01m\x02\x03\x01\x02\x03\x03\x03\x01\x02\x80ॖ\xbb\x11",
		"\x04\x03\xac\x02", "\x05\x04\x01", "\x06\x05\x02",
		"\a\x06\x01\x01\x00\x04\x00\x00\x00\x00\x04\x00\x00\x00\x01\x01\x04\x03\x01\x01\x01\x02\x02\x01\x03\x03\x01",
		"\b\a\x80\x80\x80\x80\xda\xf2ϗ\x06", "\n\b\xac\x02", "\v\t\x05", "\f\n\xac\x02\x80ॖ\xbb\x11",
		"\t\v\x02", "\x0e\f\xac\x02", "\x0f\r\x01\x05\x02\x03\x01k\x03why", "\x10\x0e\x03\x02", "\x11\x0f\x03",
		"\x13\x10\x01\x80\x80\x80\x80\x04", "\x12\x11\x03\x03app\x02\x01\x01p" + strings.Repeat("\x00", 33),
		"\x14\x12\xe0\xd4\x03\x05\xac\x02",
		"\x15\x13\xac\x02", "\x16\x14\x02\x02\xac\x02\x01", "\x18\x15\xac\x02",
		"\x17\x16\x01\x01" + strings.Repeat("\x00", 15) + "\x05\x03\x03key\x01\x01v",
		"\x19\x17\x01\x80\x80\x80\x80\x80\x20\x07",
		"\x1a\x18\x08s3://b/p\x80\x80\x80\x80\x80\x80\x80\x02\x01",
		"\x1b\x19\x01\x01\x01a\x01u\x01r\x01h\x01\x01\x01k\x01l\xac\x02\x01" + string(make([]byte, 31)) +
			"\x01\xac\x02\x01\x01u\x01h\x00\x01\x01r\x01\x01r\x01\x00\x01k\x00",
		"\x1c\x1a\x01\xac\x02\x02\x01\x01n\x01\x01u",
		"\x1e\x1b\x80\x80\x80\x80\x80\x80\xc0\xff\xff\x01",
		"\x1d\x1c\x02\x01\x80\x80\x80\x80\x80\x80\x80\x02\x04\x01\x02\x03why",
		"\x1f\x1d\x01a\x02\x00\x01\x01\x01\x00\x00\x04\x00\x00\x00\x00\x00\x00",
		"\x20\x1e\xac\x02",
		"\x21\x1f\xac\x02\x01",
		"\x22\x20\x02\x03why", "\x28\x21\xac\x02\x05", "\x29\x22\x01a\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00",
		"\x23\x23\x02\xac\x02", "\x24\x24\xac\x02\x04\x01", "\x25\x25\xac\x02", "\x26\x26\x02",
		"\x2a\x27\x02\x03app\x00\x01\x80\x80\x80\x80\x80\x80\x80\x02\x03\x01",
		"\x32\x28\x01a\x03\x00\x01\x01\x01\x00\x05\x00\x01" + string(make([]byte, 31)) + "\x01\xac\x02\x00\x00",
		"\x41\x29\x01a\x03\x00\x01\x01\x01\x00\x00\x00\x01" + string(make([]byte, 42)) + "\x07",
	}
	for i, c := range sampleCommands() {
		if got := encodeCommand(proposed{number: uint64(i), command: c}); string(got) != want[i] {
			t.Errorf("%T: %q, want %q", c, got, want[i])
		}
	}
	if got := PackCommands([][]byte{[]byte("ab"), []byte("c")}); string(got) != "\x01\x02ab\x01c" {
		t.Errorf("the encoding of a log entry has changed to %q", got)
	}
}

// Apply either rejects an entry as corrupt and changes nothing, or the entry is the only encoding
// of its commands.
func FuzzApply(f *testing.F) {
	var cmds [][]byte
	for i, c := range sampleCommands() {
		b := encodeCommand(proposed{number: uint64(i), command: c})
		cmds = append(cmds, b)
		f.Add(PackCommands([][]byte{b}))
	}
	f.Add(PackCommands(cmds))
	f.Fuzz(func(t *testing.T, data []byte) {
		m := New(Options{}, nil)
		init := encodeCommand(proposed{command: sampleCommands()[0]})
		if _, err := m.Apply(1, 1, PackCommands([][]byte{init})); err != nil {
			t.Fatal(err)
		}
		before := dump(m.state)
		writes, err := m.Apply(2, 1, data)
		if err != nil {
			if k := kv.KindOf(err); k != kv.Corruption && k != kv.TooNew || len(writes) != 0 || !maps.Equal(before, dump(m.state)) {
				t.Fatalf("refused with %v, %d writes", err, len(writes))
			}
			return
		}
		all, _ := unpackCommands(data)
		var again [][]byte
		for _, p := range all {
			again = append(again, encodeCommand(p))
		}
		if !bytes.Equal(PackCommands(again), data) {
			t.Fatalf("%x is not the encoding of its commands", data)
		}
		putAll(before, writes)
		if !maps.Equal(before, dump(m.state)) {
			t.Fatal("the writes are not the change of the state")
		}
		loaded(t, Options{}, nil, before)
	})
}

func FuzzLoad(f *testing.F) {
	f.Add(keyCluster, appendCluster(nil, &clusterRecord{ID: 1, Replicas: 3, Voters: 3}))
	f.Add(keyIDs, appendIDs(nil, idsRecord{Node: 2, Keyspace: 2, Partition: 3}))
	f.Add(idKey(prefixSplit, uint64(2)), appendNumber(nil, 3))
	f.Add(idKey(prefixEvent, uint64(1)), appendEvent([]byte{valueFormat}, kv.Event{Kind: "split", Text: "why"}))
	f.Add(keyTimelines, encodeTimelines([]kv.Timeline{{ID: 7, From: 5}}))
	f.Add(keyContinuous, encodeContinuous([]recordBackup{{Destination: "d", Restorable: 5, Continuous: true}}))
	f.Add(keyBound, appendNumber(nil, 5))
	f.Add(idKey(prefixAlarm, uint64(2)), appendAlarm([]byte{valueFormat}, alarm{outvoted: []kv.ReplicaID{2}, text: "why"}))
	f.Add(nodeKey(1), kv.AppendNodeInfo(nil, founders(1)[0]))
	f.Add(keyspaceKey(1), appendKeyspaceRecord(nil, keyspaceRecord{Keyspace: kv.Keyspace{ID: 1, Name: "a", Scheme: 1, Partitions: 1}, Phase: phaseReady}))
	f.Add(partitionKey(1), kv.AppendDescriptor(nil, SystemDescriptor(founders(3))))
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		m := New(Options{}, nil)
		err := m.Load(func(yield func(string, []byte) bool) { yield(key, value) })
		if k := kv.KindOf(err); err != nil && k != kv.Corruption && k != kv.TooNew {
			t.Fatalf("%v is not corruption", err)
		}
	})
}

func TestLoadRefuses(t *testing.T) {
	good := map[string]string{}
	m := New(Options{}, nil)
	init := encodeCommand(proposed{command: sampleCommands()[0]})
	writes, err := m.Apply(1, 1, PackCommands([][]byte{init}))
	if err != nil {
		t.Fatal(err)
	}
	putAll(good, writes)
	bad := map[string]Write{
		"unknown key":             {Key: "weather", Value: []byte{1}},
		"unknown id key":          {Key: "weather/00000000000000000001", Value: []byte{1}},
		"short id":                {Key: "node/1", Value: []byte{1}},
		"id of another":           {Key: nodeKey(2), Value: kv.AppendNodeInfo(nil, founders(1)[0])},
		"keyspace of a partition": {Key: keyspaceKey(1)},
		"node above the next id":  {Key: nodeKey(9), Value: kv.AppendNodeInfo(nil, kv.NodeInfo{ID: 9})},
		"ids too low":             {Key: keyIDs, Value: appendIDs(nil, idsRecord{Node: 9, Keyspace: 9, Partition: 2})},
		"cut short":               {Key: keyCluster, Value: []byte{1, 2}},
		"format":                  {Key: keyBound, Value: []byte{2, 2}},
		"reserved id in use":      {Key: idKey(prefixSplit, uint64(2)), Value: appendNumber(nil, 1)},
		"newborn without record":  {Key: idKey(prefixNewborn, uint64(7)), Value: appendNumber(nil, 4)},
		"removed, not replaced":   {Key: idKey(prefixDuty, uint64(1)), Value: appendNumber(nil, uint64(kv.DutyRemoved))},
		"no cluster":              {Key: keyCluster},
	}
	for name, w := range bad {
		keys := maps.Clone(good)
		putAll(keys, []Write{w})
		err := New(Options{}, nil).Load(func(yield func(string, []byte) bool) {
			for k, v := range keys {
				if !yield(k, []byte(v)) {
					return
				}
			}
		})
		newer := name == "unknown key" || name == "unknown id key" || name == "format"
		if newer != (kv.KindOf(err) == kv.TooNew) || !newer && kv.KindOf(err) != kv.Corruption {
			t.Errorf("%s: %v, want corruption, or a newer program: %v", name, err, newer)
		}
	}
}
