package core

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// randomCommand returns a command that may or may not be valid in the current state.
func randomCommand(rng *rand.Rand, s *state) command {
	keyspace := kv.KeyspaceID(rng.IntN(6))
	partition := kv.PartitionID(1 + rng.IntN(8))
	switch rng.IntN(40) {
	case 39:
		return &markComparison{ID: comparisonBits | rng.Uint64()}
	case 37, 38:
		return &recordComparison{
			Partition: kv.PartitionID(rng.IntN(6)), Generation: 1, At: 5,
			Alarm: alarm{copiesFrom: 4, outvoted: []kv.ReplicaID{2}, text: "ab"[:rng.IntN(3)]},
		}
	case 33, 34, 35, 36:
		return &changeMember{
			action: kv.MemberAction(1 + rng.IntN(4)), node: kv.NodeID(1 + rng.IntN(8)), learnersMax: rng.IntN(3),
			record: memberRecord{stage: stagePromoting * stage(rng.IntN(2)), peerURLs: []string{fmt.Sprintf("http://n%d", rng.IntN(6))}},
		}
	case 30, 31, 32:
		return &changeEtcdAuth{
			Keyspace: keyspace, Action: kv.EtcdAuthAction(1 + rng.IntN(12)), ByAdmin: true, User: kv.EtcdRoot, Role: kv.EtcdRoot,
			Permission: kv.EtcdPermission{Key: []byte("k")},
		}
	case 29:
		switch n := kv.NodeID(1 + rng.IntN(8)); rng.IntN(5) {
		case 0:
			return &beginTimeline{ID: rng.Uint64()}
		case 1:
			return &settleDisplaced{Node: n, Returned: rng.IntN(2) == 0}
		case 2:
			return &recordContradiction{Node: n, Why: "why"}
		}
		return &recordBackup{Destination: "d", Restorable: kv.Timestamp(rng.IntN(9)), Continuous: rng.IntN(2) == 0}
	case 28:
		if rng.IntN(2) == 0 {
			r := []kv.Restriction{{User: "app", Requests: rng.Int64N(2)}, {Keyspace: keyspace, Bytes: rng.Int64N(2), Protected: rng.IntN(4) == 0}}
			return &restrict{Restriction: r[rng.IntN(2)], Fields: byte(rng.IntN(16))}
		}
		return &setCompaction{Keyspace: keyspace, Keep: kv.AutoCompaction{Revisions: rng.Int64N(3)}}
	case 24:
		return &sealKeyspace{dropKeyspace{Keyspace: keyspace}}
	case 25:
		return &endSealing{Keyspaces: []kv.KeyspaceID{keyspace}, Drained: rng.IntN(2) == 0}
	case 26:
		return &saveLost{Writes: []kv.LostWrite{{ID: kv.TxID{byte(rng.IntN(4))}, Key: kv.MakeKey(keyspace, nil), Kind: kv.WritePut, Value: []byte("v")}}}
	case 27:
		return &dismissLost{Through: rng.Uint64N(8)}
	case 20:
		return &setQuota{Keyspace: keyspace, BytesMax: rng.Int64N(3)}
	case 21, 22, 23:
		return &changeUser{
			Action: kv.UserAction(1 + rng.IntN(6)), Name: "app", Token: kv.TokenHash{byte(rng.IntN(3))},
			Grant: kv.Grant{Verb: kv.VerbRead, Keyspace: keyspace, Prefix: []byte("p")},
		}
	case 16:
		return &setDuty{Node: kv.NodeID(1 + rng.IntN(8)), Duty: kv.Duty(rng.IntN(4))}
	case 17:
		return &retireNode{Node: kv.NodeID(1 + rng.IntN(8))}
	case 10, 11:
		return &reserveSplit{Partition: partition}
	case 12, 13:
		if d, ok := s.partition(partition); ok {
			lower, _ := d.Split(middle(d.Span), 0)
			return &putDescriptor{Descriptor: lower}
		}
	case 14:
		return &replicasCreated{Partition: partition}
	case 15:
		return &addEvents{Events: []kv.Event{{At: 5, Kind: "split", Partition: partition, Text: "why"}}}
	case 0:
		return &join{Address: fmt.Sprintf("n%d", rng.IntN(6)), Locality: fmt.Sprintf("zone=%d", rng.IntN(2)), Nonce: uint64(1 + rng.IntN(12))}
	case 1, 2:
		c := &createKeyspace{Name: fmt.Sprintf("k%d", rng.IntN(4)), Scheme: kv.Scheme(1 + rng.IntN(3))}
		for i := range 1 + rng.IntN(4) {
			c.Placement = append(c.Placement, []kv.NodeID{1, 2, 3}[:1+rng.IntN(3)])
			if i > 0 && c.Scheme == kv.SchemeRange {
				c.SplitAt = append(c.SplitAt, []byte{byte('a' + i*rng.IntN(5))}) // may be out of order
			}
		}
		if _, reused := s.formerNamed(c.Name); reused {
			return &recreateKeyspace{createKeyspace: *c, At: 5}
		}
		return c
	case 3:
		return &dropKeyspace{Keyspace: keyspace}
	case 4:
		return &keyspaceReady{Keyspace: keyspace}
	case 5:
		return &forgetKeyspace{Keyspace: keyspace}
	case 6, 7:
		d, ok := s.partition(kv.PartitionID(1 + rng.IntN(12)))
		if !ok {
			return &putDescriptor{Descriptor: &kv.Descriptor{Partition: 5, Keyspace: 1, Generation: 1, NextReplica: 1}}
		}
		d = d.Clone()
		d.Generation += kv.Generation(rng.IntN(3))
		if len(d.Replicas) > 1 && rng.IntN(2) == 0 {
			d.Replicas = d.Replicas[1:]
		}
		d.Replicas = append(d.Replicas, kv.Replica{ID: d.NextReplica, Node: kv.NodeID(10 + rng.IntN(3)), Role: kv.Role(1 + rng.IntN(2))})
		d.NextReplica++
		return &putDescriptor{Descriptor: d}
	case 8:
		return &forgetNode{Node: kv.NodeID(1 + rng.IntN(12))}
	case 9:
		return &setKeyspace{Keyspace: keyspace, Retention: time.Duration(rng.IntN(5)) * 4 * time.Minute}
	}
	if rng.IntN(20) == 0 {
		return &setVoters{Voters: rng.IntN(8)}
	}
	return &extendBound{Bound: kv.Timestamp(rng.IntN(1000))}
}

// Two replicas have equal system keys, although one is reloaded from its keys after every entry.
// Revisions are consecutive, a command that changes nothing writes nothing, and IDs only increase.
func TestReplicasAgree(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 5))
		a, b := New(Options{}, nil), New(Options{}, nil)
		keysA, keysB := map[string]string{}, map[string]string{}
		for i := range 120 {
			var cmds [][]byte
			for range rng.IntN(4) {
				cmds = append(cmds, encodeCommand(proposed{command: randomCommand(rng, a.state)}))
			}
			if i == 5 {
				c, err := newInitCluster(9, founders(3), 3)
				if err != nil {
					t.Fatal(err)
				}
				cmds = append(cmds, encodeCommand(proposed{command: c}))
			}
			data := PackCommands(cmds)
			revision, ids := a.Revision(), a.state.ids
			writesA, err := a.Apply(kv.LogIndex(i+1), 1, data)
			if err != nil {
				t.Fatal(err)
			}
			writesB, err := b.Apply(kv.LogIndex(i+1), 1, data)
			if err != nil {
				t.Fatal(err)
			}
			putAll(keysA, writesA)
			putAll(keysB, writesB)
			checkEntry(t, seed, i, revision, len(cmds), a, writesA)
			if now := a.state.ids; now.Node < ids.Node || now.Keyspace < ids.Keyspace || now.Partition < ids.Partition {
				t.Fatalf("seed %d, entry %d: ids went from %v to %v", seed, i, ids, now)
			}
			if !reflect.DeepEqual(writesA, writesB) || !maps.Equal(keysA, keysB) {
				t.Fatalf("seed %d, entry %d: the replicas differ:\n%v\n%v", seed, i, writesA, writesB)
			}
			checkCovered(t, a.state)
			b = loaded(t, Options{}, nil, keysB)
			if !maps.Equal(dump(b.state), keysA) || !maps.Equal(dump(a.state), keysA) {
				t.Fatalf("seed %d, entry %d: the state is not what the keys say", seed, i)
			}
			if !maps.Equal(a.state.names, b.state.names) || a.state.bySpan.Len() != b.state.bySpan.Len() {
				t.Fatalf("seed %d, entry %d: derived state differs after loading", seed, i)
			}
		}
		if a.Revision() < 20 {
			t.Errorf("seed %d: only %d commands changed anything", seed, a.Revision())
		}
	}
}

func checkEntry(t *testing.T, seed uint64, i int, before kv.Revision, cmds int, m *Machine, writes []Write) {
	t.Helper()
	if (m.Revision() == before) != (len(writes) == 0) || int(m.Revision()-before) > cmds {
		t.Fatalf("seed %d, entry %d: %d commands, revision %d to %d, %d writes", seed, i, cmds, before, m.Revision(), len(writes))
	}
}

// dump returns the system keys that represent the state.
func dump(s *state) map[string]string {
	keys := map[string]string{}
	if s.cluster == nil {
		return keys
	}
	keys[keyCluster] = string(appendCluster(nil, s.cluster))
	keys[keyIDs] = string(appendIDs(nil, s.ids))
	keys[keyRevision] = string(appendNumber(nil, uint64(s.revision)))
	if s.backup.Restorable != 0 {
		keys[keyBackup] = string(s.backup.appendBody([]byte{valueFormat}))
	}
	if len(s.continuousBackups) > 0 {
		keys[keyContinuous] = string(encodeContinuous(s.continuousBackups))
	}
	if len(s.timelines) > 0 {
		keys[keyTimelines] = string(encodeTimelines(s.timelines))
	}
	dumpComparisons(&s.compared, keys)
	merges := newState()
	for p := range s.automatic {
		merges.putAutomatic(p)
	}
	for _, r := range s.merges {
		merges.putMerge(r)
	}
	putAll(keys, merges.out)
	if s.time.exists {
		keys[keyTime] = string(appendTimeRecord(nil, &s.time))
	}
	if s.bound != 0 {
		keys[keyBound] = string(appendNumber(nil, uint64(s.bound)))
	}
	s.nodes.Ascend(func(n kv.NodeInfo) bool {
		keys[nodeKey(n.ID)] = string(kv.AppendNodeInfo(nil, n))
		return true
	})
	if s.version != kv.VersionOldest {
		keys[keyVersion] = string(appendNumber(nil, uint64(s.version)))
	}
	for p, next := range s.splits.next {
		keys[idKey(prefixSplit, p)] = string(appendNumber(nil, uint64(next)))
	}
	for p, next := range s.splits.newborn {
		keys[idKey(prefixNewborn, p)] = string(appendNumber(nil, uint64(next)))
	}
	for n, r := range s.roster {
		keys[idKey(prefixMember, n)] = string(appendMemberRecord([]byte{valueFormat}, r))
	}
	for n, duty := range s.duties {
		keys[idKey(prefixDuty, n)] = string(appendNumber(nil, uint64(duty)))
	}
	for name, u := range s.users {
		keys[prefixUser+name] = string(appendUser(nil, u))
	}
	for key, r := range s.restrictions {
		keys[key] = string(appendRestriction([]byte{valueFormat}, r))
	}
	for k, keep := range s.compactions {
		keys[idKey(prefixCompaction, k)] = string(kv.AppendAutoCompaction([]byte{valueFormat}, keep))
	}
	for k, record := range s.etcdAuth {
		keys[idKey(prefixEtcdAuth, k)] = string(kv.AppendKeyspaceEtcdAuth([]byte{valueFormat}, &record))
	}
	for seq, f := range s.former {
		keys[idKey(prefixFormer, seq)] = string(f.encode())
	}
	for k, bytesMax := range s.quotas {
		keys[idKey(prefixQuota, k)] = string(appendNumber(nil, uint64(bytesMax)))
	}
	if r := &s.drops; r.lastLost != 0 || len(r.drained) > 0 {
		keys[keyDrops] = string(appendDrops(nil, r))
	}
	for _, w := range s.drops.lost {
		keys[idKey(prefixLost, w.Seq)] = string(kv.AppendLostWrite([]byte{valueFormat}, &w))
	}
	if s.votersMin != 0 {
		keys[keyVotersMin] = string(appendNumber(nil, uint64(s.votersMin)))
	}
	for _, e := range s.events {
		keys[idKey(prefixEvent, e.Seq)] = string(appendEvent([]byte{valueFormat}, e))
	}
	for n := range s.displaced {
		keys[idKey(prefixDisplaced, n)] = string([]byte{valueFormat})
	}
	for n, why := range s.contradictions {
		keys[idKey(prefixContradiction, n)] = string(kv.AppendString([]byte{valueFormat}, why))
	}
	for n, at := range s.replaced {
		keys[replacedKey(n)] = string(appendNumber(nil, uint64(at)))
	}
	s.keyspaces.Ascend(func(k keyspaceRecord) bool {
		keys[keyspaceKey(k.ID)] = string(appendKeyspaceRecord(nil, k))
		return true
	})
	s.partitions.Ascend(func(d *kv.Descriptor) bool {
		keys[partitionKey(d.Partition)] = string(kv.AppendDescriptor(nil, d))
		return true
	})
	return keys
}

// The partitions of a keyspace cover it without gaps, and every user key is in the right one.
func TestSpansCover(t *testing.T) {
	rangeKeyspace := kv.Keyspace{ID: 3, Scheme: kv.SchemeRange, Partitions: 3}
	hashKeyspace := kv.Keyspace{ID: 4, Scheme: kv.SchemeHash, Partitions: 300}
	revisioned := kv.Keyspace{ID: 5, Scheme: kv.SchemeRevisioned, Partitions: 1}
	for _, k := range []kv.Keyspace{rangeKeyspace, hashKeyspace, revisioned} {
		all := spans(k, [][]byte{[]byte("g"), []byte("p")})
		if !bytes.Equal(all[0].Start, k.Span().Start) || !bytes.Equal(all[len(all)-1].End, k.Span().End) {
			t.Errorf("%v: the ends are %q and %q", k, all[0].Start, all[len(all)-1].End)
		}
		for i := 1; i < len(all); i++ {
			if !bytes.Equal(all[i-1].End, all[i].Start) || all[i].IsEmpty() {
				t.Errorf("%v: partition %d begins at %q, the one before ends at %q", k, i, all[i].Start, all[i-1].End)
			}
		}
		for i := range 1000 {
			user := []byte(fmt.Sprintf("%c%d", 'a'+i%26, i))
			want := int(kv.Bucket(user, k.Partitions))
			if k.Scheme == kv.SchemeRange {
				want = map[bool]int{true: 0, false: 1}[user[0] < 'g']
				if user[0] >= 'p' {
					want = 2
				}
			}
			if !all[want].Contains(k.FullKey(user)) {
				t.Fatalf("%v: %q is not in partition %d", k, user, want)
			}
		}
	}
}
