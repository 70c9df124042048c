package host

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// The layout of DATA/last-known. Numbers are big-endian. The file is a cache: it is not synced, and
// it is ignored if it is missing or corrupt.
//
//	magic     8 bytes  "KVDKNOWN"
//	time      8 bytes  Unix nanoseconds, by this node's clock
//	length    4 bytes  size of status
//	status    a kvpb.StatusResponse
//	topology  a kvpb.TopologyResponse
//	crc       4 bytes  CRC32C of all preceding bytes
const (
	lastKnownFile        = "last-known"
	lastKnownMagic       = "KVDKNOWN"
	lastKnownHeaderBytes = len(lastKnownMagic) + 12
)

// replicaTimeSlack is how far the timestamp stored in an up-to-date replica of the core can trail
// the newest allocated one. The stored one advances only when the timestamp oracle reserves a new
// range.
const replicaTimeSlack = 3 * time.Second

// clusterRecord is the status and topology that the core's leader reported at one time. It is
// immutable.
type clusterRecord struct {
	at       time.Time
	status   *kv.Status
	topology *kv.Topology
}

// lastKnown holds the newest clusterRecord, which the node serves when the core's leader is
// unreachable.
type lastKnown struct {
	dir    *datadir.Dir
	load   sync.Once
	record atomic.Pointer[clusterRecord]
}

// Remember stores a status and topology from the core's leader, in memory and on disk, to serve
// requests that are marked Local. It must not be called concurrently.
func (h *Host) Remember(s *kv.Status, t *kv.Topology) {
	h.lastKnown.store(&clusterRecord{at: time.Now(), status: s, topology: t})
}

func (k *lastKnown) store(r *clusterRecord) {
	k.record.Store(r)
	if b, err := r.encode(); err == nil {
		// A failure is not logged: the log and the engine already report disk problems.
		_ = durable.WriteFile(k.dir.File(lastKnownFile), b, durable.Unsynced)
	}
}

// newest returns the newest record, or nil if there is none.
func (k *lastKnown) newest() *clusterRecord {
	k.load.Do(func() {
		b, _ := os.ReadFile(k.dir.File(lastKnownFile))
		if r := decodeClusterRecord(b); r != nil && r.topology.ClusterID == k.dir.Current().Cluster {
			k.record.CompareAndSwap(nil, r)
		}
	})
	return k.record.Load()
}

// answerStale serves a request that is marked Local from this node's last known state. It returns
// nil, nil for other requests and for those that only the core's leader can serve.
func (h *Host) answerStale(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	switch {
	case q.Status != nil && q.Status.Local:
		r := h.lastKnown.newest()
		if r == nil {
			return nil, kv.Errorf(kv.Unavailable,
				"this node has not received a status from the core's leader yet; try another node")
		}
		s := *r.status
		s.Stale = true
		s.Age = ageOf(r.at)
		s.CoreLeader = 0
		s.Problems = nil
		s.Losses = nil
		if s.Rollback != kv.RollbackImpossible && s.Upgrade != "" { // a store may have been marked since
			s.Rollback = kv.RollbackUnknown
			s.Upgrade = "an upgrade was pending; only the core's leader knows whether a rollback is still possible"
		}
		if b := s.Backup; b != nil {
			s.Backup = &kv.BackupStatus{BackupReport: b.BackupReport, Age: b.Age + s.Age}
		}
		s.ContinuousBackups = slices.Clone(s.ContinuousBackups)
		for i := range s.ContinuousBackups {
			s.ContinuousBackups[i].Age += s.Age
		}
		s.Unhealthy = append([]string{"this status is stale: it does not come from the core's leader"}, s.Unhealthy...)
		return &kv.AdminResponse{Status: &s}, nil
	case q.Topology != nil && q.Topology.Local:
		if t := h.staleTopology(ctx); t != nil {
			found := narrow(t, q.Topology.Keyspace)
			if found {
				if !q.Topology.Time {
					t.Time = nil
				}
				return &kv.AdminResponse{Topology: t}, nil
			}
		}
	}
	return nil, nil
}

// staleTopology returns a copy of this node's newest partition map. It returns nil if the node has
// none or leads the core.
func (h *Host) staleTopology(ctx context.Context) *kv.Topology {
	var replica *kv.Topology
	if a, err := h.CoreState(ctx, 1); err == nil {
		replica = a.Topology
		if replica.CoreLeader == h.Info().ID {
			return nil
		}
	}
	t := mergeTopology(replica, h.lastKnown.newest())
	if t != nil {
		t.Heard = h.Observed()
		t.Nodes = h.withCurrentAddresses(t.Nodes)
		t.Drawn = h.drawn(ctx)
		t.Farthest = h.Farthest()
	}
	return t
}

// isBehind reports whether a replica's map is older than a recorded one. If their times are too close
// to tell, the partition IDs decide, which only grow. A restarted replica may lack its last entries.
func isBehind(replica, recorded *kv.Topology) bool {
	lead := time.Duration(recorded.Heard.UnixMillis()-replica.Heard.UnixMillis()) * time.Millisecond
	if lead.Abs() > replicaTimeSlack {
		return lead > 0
	}
	newest := func(t *kv.Topology) (id kv.PartitionID) {
		for _, p := range t.Partitions {
			id = max(id, p.Descriptor.Partition)
		}
		return id
	}
	return newest(replica) < newest(recorded)
}

// mergeTopology combines the partition map from this node's replica of the core with a stored
// record. It prefers the replica's map unless that is older than the record, since the replica may
// have been removed from the core without knowing it. Sizes come from the record, because only the
// core's leader has them. Either argument may be nil; replica is modified.
func mergeTopology(replica *kv.Topology, r *clusterRecord) *kv.Topology {
	switch {
	case r == nil && replica == nil:
		return nil
	case r == nil:
		replica.Stale = true
		if replica.Heard != 0 {
			replica.Age = ageOf(time.UnixMilli(replica.Heard.UnixMillis()))
		}
		return replica
	}
	t := replica
	if t == nil || isBehind(t, r.topology) {
		old := r.topology
		t = &kv.Topology{
			ClusterID:  old.ClusterID,
			Keyspaces:  slices.Clone(old.Keyspaces),
			Partitions: slices.Clone(old.Partitions),
			Nodes:      old.Nodes,
		}
	}
	reported := make(map[kv.PartitionID]kv.PartitionInfo, len(r.topology.Partitions))
	for _, p := range r.topology.Partitions {
		reported[p.Descriptor.Partition] = p
	}
	for i, p := range t.Partitions {
		info := reported[p.Descriptor.Partition]
		info.Descriptor = p.Descriptor
		info.Leader = 0 // the recorded leader may be outdated
		t.Partitions[i] = info
	}
	t.Stale = true
	t.Age = ageOf(r.at)
	return t
}

// narrow restricts t to one keyspace and reports whether the keyspace exists. An empty name keeps
// all keyspaces.
func narrow(t *kv.Topology, keyspace string) bool {
	if keyspace == "" {
		return true
	}
	t.Keyspaces = slices.DeleteFunc(t.Keyspaces, func(k kv.Keyspace) bool { return k.Name != keyspace })
	if len(t.Keyspaces) == 0 {
		return false
	}
	t.Partitions = slices.DeleteFunc(t.Partitions, func(p kv.PartitionInfo) bool {
		return p.Descriptor.Keyspace != t.Keyspaces[0].ID
	})
	return true
}

// ageOf returns the time since t. The result is positive even if the clock was set back, because an
// age of 0 means unknown.
func ageOf(t time.Time) time.Duration { return max(time.Since(t), 1) }

func (r *clusterRecord) encode() ([]byte, error) {
	status, err := proto.Marshal(wire.StatusMessage(r.status))
	if err != nil {
		return nil, err
	}
	b := binary.BigEndian.AppendUint64([]byte(lastKnownMagic), uint64(r.at.UnixNano()))
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(status))), status...)
	if b, err = (proto.MarshalOptions{}).MarshalAppend(b, wire.TopologyMessage(r.topology)); err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), nil
}

// decodeClusterRecord decodes the last-known file. It returns nil if the file is corrupt.
func decodeClusterRecord(b []byte) *clusterRecord {
	end := len(b) - crc32.Size
	if end < lastKnownHeaderBytes || string(b[:len(lastKnownMagic)]) != lastKnownMagic ||
		crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return nil
	}
	header, body := b[len(lastKnownMagic):], b[lastKnownHeaderBytes:end]
	n := uint64(binary.BigEndian.Uint32(header[8:]))
	var status kvpb.StatusResponse
	var topology kvpb.TopologyResponse
	if n > uint64(len(body)) || proto.Unmarshal(body[:n], &status) != nil ||
		proto.Unmarshal(body[n:], &topology) != nil {
		return nil
	}
	r := &clusterRecord{
		at:       time.Unix(0, int64(binary.BigEndian.Uint64(header))),
		status:   wire.StatusOf(&status),
		topology: wire.TopologyOf(&topology),
	}
	if slices.ContainsFunc(r.topology.Partitions, func(p kv.PartitionInfo) bool { return p.Descriptor == nil }) {
		return nil
	}
	return r
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
