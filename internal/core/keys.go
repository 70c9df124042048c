package core

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// The system keys. IDs are zero-padded decimal numbers, so that keys sort in numeric order.
const (
	keyCluster       = "cluster"
	keyIDs           = "meta/ids"
	keyRevision      = "meta/revision"
	keyVersion       = "meta/version"   // cluster version; kv.VersionOldest if absent
	keyConverted     = "meta/lifetimes" // when the expiry index was dropped; since version 13
	keyVotersMin     = "meta/replicas"
	keyDrops         = "meta/drops"
	keyAlarms        = "meta/alarms"
	keyMarker        = "meta/comparison"
	keyBound         = "oracle/bound"
	prefixKeyspace   = "keyspace/"
	prefixNode       = "node/"
	prefixPartition  = "partition/"
	prefixReplaced   = "replaced/"
	prefixSplit      = "split/"
	prefixNewborn    = "newborn/"
	prefixMerge      = "merge/"
	prefixAutomatic  = "automatic/"
	prefixEvent      = "event/"
	prefixDuty       = "duty/"
	prefixMember     = "member/"
	prefixQuota      = "quota/"
	prefixCompaction = "compaction/"
	prefixEtcdAuth   = "etcdauth/"
	prefixFormer     = "former/"
	prefixLost       = "lost/"
	prefixAgreed     = "agreed/"
	prefixAlarm      = "alarm/"
	prefixUser       = "user/" // followed by the user's name
	idDigits         = 20

	prefixDisplaced     = "displaced/"
	prefixContradiction = "contradiction/"
	prefixRestriction   = "restriction/" // followed by a keyspace's ID, or by the ID 0 and a user's name
)

// prefixes lists the prefixes of the keys that end in an ID.
var prefixes = []string{
	prefixNode, prefixReplaced, prefixKeyspace, prefixPartition, prefixSplit, prefixNewborn,
	prefixMerge, prefixAutomatic, prefixEvent, prefixDuty, prefixMember, prefixQuota,
	prefixCompaction, prefixEtcdAuth, prefixFormer, prefixLost, prefixAgreed, prefixAlarm,
	prefixDisplaced, prefixContradiction,
}

func idKey[ID ~uint32 | ~uint64](prefix string, id ID) string {
	return fmt.Sprintf("%s%0*d", prefix, idDigits, uint64(id))
}

func nodeKey(id kv.NodeID) string           { return idKey(prefixNode, id) }
func replacedKey(id kv.NodeID) string       { return idKey(prefixReplaced, id) }
func keyspaceKey(id kv.KeyspaceID) string   { return idKey(prefixKeyspace, id) }
func partitionKey(id kv.PartitionID) string { return idKey(prefixPartition, id) }

// valueFormat is the format byte at the start of the values that this package encodes.
const valueFormat = 1

const maxUint64 = 1<<64 - 1

func appendNumber(b []byte, v uint64) []byte {
	return binary.AppendUvarint(append(b, valueFormat), v)
}

func appendCluster(b []byte, c *clusterRecord) []byte {
	b = binary.BigEndian.AppendUint64(append(b, valueFormat), c.ID)
	b = binary.AppendUvarint(b, uint64(c.Replicas))
	return binary.AppendUvarint(b, uint64(c.Voters))
}

func appendIDs(b []byte, ids idsRecord) []byte {
	b = binary.AppendUvarint(append(b, valueFormat), uint64(ids.Node))
	b = binary.AppendUvarint(b, uint64(ids.Keyspace))
	return binary.AppendUvarint(b, uint64(ids.Partition))
}

func appendKeyspaceRecord(b []byte, k keyspaceRecord) []byte {
	if k.Sealing {
		k.Phase += phaseSealing
	}
	b = append(b, valueFormat, byte(k.Phase))
	return kv.AppendKeyspace(b, k.Keyspace)
}

// Load replaces the applied state with the contents of the system keys, which may be yielded in any
// order. It is called at startup and after a replica snapshot is installed. The machine must not be
// the leader. On error, the previous state is kept.
func (m *Machine) Load(kvs func(yield func(key string, value []byte) bool)) error {
	invariant.Check(m.lead == nil, "the core's state must not be replaced while it is the leader")
	s := newState()
	var failed error
	kvs(func(key string, value []byte) bool {
		failed = s.load(key, value)
		return failed == nil
	})
	if failed == nil {
		failed = s.verify()
	}
	if failed != nil {
		return failed
	}
	s.sortEvents()
	slices.SortFunc(s.drops.lost, func(a, b kv.LostWrite) int { return cmp.Compare(a.Seq, b.Seq) })
	m.state = s
	return nil
}

func (s *state) load(key string, value []byte) error {
	d := kv.NewDecoder("system key "+key, value)
	switch key {
	case keyCluster:
		d.Format(valueFormat)
		s.cluster = &clusterRecord{
			ID:       d.Uint64(),
			Replicas: int(d.Uvarint(kv.ReplicasMax)),
			Voters:   int(d.Uvarint(kv.ReplicasMax)),
		}
	case keyIDs:
		d.Format(valueFormat)
		s.ids = idsRecord{
			Node: kv.NodeID(d.Uvarint(maxUint64)), Keyspace: kv.KeyspaceID(d.Uvarint(1<<32 - 1)),
			Partition: kv.PartitionID(d.Uvarint(maxUint64)),
		}
	case keyRevision:
		d.Format(valueFormat)
		s.revision = kv.Revision(d.Uvarint(maxUint64))
	case keyVersion:
		d.Format(valueFormat)
		s.version = decodeVersion(d)
	case keyConverted:
		d.Format(valueFormat)
		s.convertedAt = kv.Timestamp(d.Uvarint(maxUint64))
	case keyVotersMin:
		d.Format(valueFormat)
		s.votersMin = int(d.Uvarint(kv.ReplicasMax))
	case keyDrops:
		s.loadDrops(d)
	case keyBound:
		d.Format(valueFormat)
		s.bound = kv.Timestamp(d.Uvarint(maxUint64))
	case keyBackup:
		d.Format(valueFormat)
		s.backup.decodeBody(d)
	case keyContinuous:
		s.continuousBackups = decodeContinuous(d)
	case keyTimelines:
		s.timelines = decodeTimelines(d)
	case keyAlarms:
		d.Format(valueFormat)
		s.compared.raised = d.Uvarint(maxUint64)
		s.compared.raisedAt = kv.Timestamp(d.Uvarint(maxUint64))
	case keyMarker:
		d.Format(valueFormat)
		s.compared.marker = d.Uvarint(maxUint64)
	case keyTime:
		s.time = decodeTimeRecord(d)
	default:
		switch name, isUser := strings.CutPrefix(key, prefixUser); {
		case isUser:
			s.users[name] = decodeUser(d, name)
		case strings.HasPrefix(key, prefixRestriction):
			s.loadRestriction(key, d)
		default:
			return s.loadRecord(key, d)
		}
	}
	return d.Finish()
}

// loadRecord loads a value whose key ends in an ID. If the value contains an ID as well, the two
// must match.
func (s *state) loadRecord(key string, d *kv.Decoder) error {
	slash := strings.IndexByte(key, '/') + 1
	if !slices.Contains(prefixes, key[:slash]) {
		return kv.Newer("unknown system key %q", key)
	}
	id, err := strconv.ParseUint(key[slash:], 10, 64)
	if err != nil || len(key)-slash != idDigits {
		return kv.Errorf(kv.Corruption, "system key %q does not end in an ID", key)
	}
	found := id
	switch key[:slash] {
	case prefixNode:
		n := d.NodeInfo()
		s.nodes.ReplaceOrInsert(n)
		found = uint64(n.ID)
	case prefixKeyspace:
		d.Format(valueFormat)
		stored := phase(d.Byte())
		k := keyspaceRecord{Phase: stored &^ phaseSealing, Sealing: stored&phaseSealing != 0}
		k.Keyspace = d.Keyspace()
		if k.Phase < phaseCreating || k.Phase > phaseDropping {
			d.Fail("unknown phase %d", k.Phase)
		}
		s.keyspaces.ReplaceOrInsert(k)
		if !k.dropped() {
			s.names[k.Name] = k.ID
		}
		found = uint64(k.ID)
	case prefixPartition:
		p := d.Descriptor()
		s.indexPartition(p)
		found = uint64(p.Partition)
	default:
		s.loadAuxRecord(key[:slash], id, d)
	}
	if err := d.Finish(); err != nil {
		return err
	}
	if found != id {
		return kv.Errorf(kv.Corruption, "system key %q holds the record with ID %d", key, found)
	}
	return nil
}

// loadAuxRecord loads a value whose ID is stored only in its key.
func (s *state) loadAuxRecord(prefix string, id uint64, d *kv.Decoder) {
	d.Format(valueFormat)
	switch prefix {
	case prefixReplaced:
		s.replaced[kv.NodeID(id)] = kv.Timestamp(d.Uvarint(maxUint64))
	case prefixDisplaced:
		s.displaced[kv.NodeID(id)] = true
	case prefixContradiction:
		s.contradictions[kv.NodeID(id)] = d.String(eventTextBytesMax)
	case prefixSplit:
		next := kv.PartitionID(d.Uvarint(maxUint64))
		s.splits.next[kv.PartitionID(id)] = next
		s.splits.reserved[next] = true
	case prefixNewborn:
		s.splits.newborn[kv.PartitionID(id)] = kv.ReplicaID(d.Uvarint(maxUint64))
	case prefixMerge:
		s.merges[kv.PartitionID(id)] = decodeMergeRecord(d)
	case prefixAutomatic:
		s.automatic[kv.PartitionID(id)] = true
	case prefixDuty:
		s.duties[kv.NodeID(id)] = decodeDuty(d)
	case prefixMember:
		s.roster[kv.NodeID(id)] = decodeMemberRecord(d)
	case prefixQuota:
		s.quotas[kv.KeyspaceID(id)] = int64(d.Uvarint(math.MaxInt64))
	case prefixCompaction:
		s.compactions[kv.KeyspaceID(id)] = d.AutoCompaction()
	case prefixEtcdAuth:
		k := d.KeyspaceEtcdAuth()
		s.etcdAuth[k.Keyspace] = k
		if uint64(k.Keyspace) != id {
			d.Fail("the record belongs to keyspace %d", k.Keyspace)
		}
	case prefixFormer:
		s.former[id] = decodeFormer(d)
	case prefixLost:
		w := d.LostWrite()
		w.Seq = id
		s.drops.addLost(w)
	case prefixAgreed:
		s.compared.agreedAt[kv.PartitionID(id)] = kv.Timestamp(d.Uvarint(maxUint64))
	case prefixAlarm:
		s.compared.alarms[kv.PartitionID(id)] = decodeAlarm(d)
	case prefixEvent:
		s.events = append(s.events, decodeEvent(d, id))
	}
}

// verify checks that the loaded records are consistent with each other.
func (s *state) verify() error {
	var err error
	s.partitions.Ascend(func(d *kv.Descriptor) bool {
		if _, ok := s.keyspace(d.Keyspace); !ok && d.Partition != kv.SystemPartition {
			err = kv.Errorf(kv.Corruption, "keyspace %d of partition %d has no record", d.Keyspace, d.Partition)
		} else if d.Partition >= s.ids.Partition {
			err = kv.Errorf(kv.Corruption, "partition %d exists, but the next ID is %d", d.Partition, s.ids.Partition)
		} else {
			err = asCorruption(d.Validate())
		}
		return err == nil
	})
	if n, ok := s.nodes.Max(); ok && n.ID >= s.ids.Node {
		err = kv.Errorf(kv.Corruption, "node %d exists, but the next ID is %d", n.ID, s.ids.Node)
	}
	s.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if k.ID >= s.ids.Keyspace.For(k.Scheme) {
			err = kv.Errorf(kv.Corruption, "keyspace %d exists, but the next ID is %d", k.ID, s.ids.Keyspace)
		} else if k.ID.Revisioned() != (k.Scheme == kv.SchemeRevisioned) {
			err = kv.Errorf(kv.Corruption,
				"keyspace %d has scheme %s, which does not match its ID: revisioned keyspaces, and no others, have IDs in a separate range",
				k.ID, k.Scheme)
		}
		return err == nil
	})
	for _, id := range sortedKeys(s.replaced) {
		if n, ok := s.node(id); !ok || !n.Replaced {
			err = kv.Errorf(kv.Corruption, "node %d has a replacement time, but is not registered as replaced", id)
		}
	}
	if s.cluster == nil && s.revision != 0 {
		err = kv.Errorf(kv.Corruption, "the state is at revision %d, but has no cluster record", s.revision)
	}
	return cmp.Or(err, s.verifySplits(), s.verifyDuties())
}

func asCorruption(err error) error {
	if err == nil {
		return nil
	}
	return kv.Errorf(kv.Corruption, "%v", err)
}
