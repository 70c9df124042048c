package host

import (
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// mapOf returns a map with one keyspace for each partition, as of some seconds ago.
func mapOf(secondsAgo int64, partitions ...kv.PartitionID) *kv.Topology {
	t := &kv.Topology{ClusterID: 7, Heard: kv.MakeTimestamp(time.Now().UnixMilli()-1000*secondsAgo, 0)}
	for _, p := range partitions {
		k := kv.Keyspace{ID: kv.KeyspaceID(p), Name: string(rune('a' + p))}
		t.Keyspaces = append(t.Keyspaces, k)
		t.Partitions = append(t.Partitions, kv.PartitionInfo{Descriptor: &kv.Descriptor{Partition: p, Keyspace: k.ID, Span: k.Span()}})
	}
	return t
}

func minuteOldRecord() *clusterRecord {
	r := &clusterRecord{at: time.Now().Add(-time.Minute), status: &kv.Status{ClusterID: 7, Version: 9}, topology: mapOf(60, 2, 3)}
	r.topology.Partitions[0].Keys, r.topology.Partitions[0].Leader = 42, 1
	return r
}

func TestMergeTopology(t *testing.T) {
	record := minuteOldRecord()
	for name, c := range map[string]struct {
		replica    *kv.Topology
		record     *clusterRecord
		partitions int
		keys       int64
	}{
		"outside the core":     {nil, record, 2, 42},
		"up-to-date replica":   {mapOf(61, 2, 3, 4), record, 3, 42},
		"replica is behind":    {mapOf(3600, 2), record, 2, 42},
		"slightly behind":      {mapOf(61, 2), record, 2, 42},
		"nothing was recorded": {mapOf(60, 2), nil, 1, 0},
	} {
		got := mergeTopology(c.replica, c.record)
		if p := got.Partitions[0]; len(got.Partitions) != c.partitions || p.Keys != c.keys || p.Leader != 0 || !got.Stale || got.Age < time.Minute {
			t.Errorf("%s: %+v", name, got)
		}
		if !narrow(got, "c") || len(got.Partitions) != 1 || narrow(got, "d") {
			t.Errorf("%s: narrowed to %+v", name, got)
		}
	}
	if r := record.topology; len(r.Keyspaces) != 2 || r.Keyspaces[1].Name != "d" || r.Partitions[0].Leader != 1 {
		t.Errorf("the record was modified: %+v", r)
	}
	if got := mergeTopology(nil, nil); got != nil {
		t.Errorf("without any source: %+v", got)
	}
}

func TestStaleStatusPromisesNoRollback(t *testing.T) {
	for was, want := range map[kv.Rollback]kv.Rollback{
		"": kv.RollbackUnknown, kv.RollbackPossible: kv.RollbackUnknown, kv.RollbackImpossible: kv.RollbackImpossible,
	} {
		h, record := &Host{}, minuteOldRecord()
		record.status.Rollback, record.status.Upgrade = was, "the leader's sentence"
		h.lastKnown.load.Do(func() { h.lastKnown.record.Store(record) })
		a, err := h.answerStale(t.Context(), &kv.AdminRequest{Status: &kv.StatusQuery{Local: true}})
		if err != nil {
			t.Fatal(err)
		}
		if s := a.Status; s.Rollback != want || (s.Upgrade == record.status.Upgrade) != (was == want) {
			t.Errorf("after %q, a rollback is %q: %s", was, s.Rollback, s.Upgrade)
		}
	}
}

func TestClusterRecordFile(t *testing.T) {
	want := minuteOldRecord()
	b, err := want.encode()
	if err != nil {
		t.Fatal(err)
	}
	got := decodeClusterRecord(b)
	if got == nil || !got.at.Equal(want.at) || !reflect.DeepEqual(got.status, want.status) || got.topology.Partitions[0].Keys != 42 {
		t.Fatalf("decoded %+v", got)
	}
	for i := range b {
		flipped := slices.Clone(b)
		flipped[i] ^= 1
		if decodeClusterRecord(b[:i]) != nil || decodeClusterRecord(flipped) != nil {
			t.Errorf("damage at byte %d went unnoticed", i)
		}
	}
}

func FuzzClusterRecord(f *testing.F) {
	b, err := minuteOldRecord().encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b[:len(b)-crc32.Size])
	f.Fuzz(func(t *testing.T, b []byte) {
		r := decodeClusterRecord(binary.BigEndian.AppendUint32(slices.Clone(b), crc32.Checksum(b, castagnoli)))
		if r != nil && !mergeTopology(nil, r).Stale {
			t.Error("the map is not marked as stale")
		}
	})
}
