package api

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/kv"
)

// Storage reports and reclaims the space that the keyspace uses on this node.
type Storage interface {
	// Bytes estimates the size of the keys and values of all versions, and their size on disk. ok
	// is false if the node has no replica.
	Bytes(ctx context.Context) (stored, onDisk int64, ok bool)
	// Quota returns the keyspace's quota; ok is false if it has none.
	Quota() (q kv.Quota, ok bool)
	// OutOfSpace reports whether the disks of the keyspace's replicas are too full to accept new
	// data.
	OutOfSpace(ctx context.Context) bool
	// Defragment returns the space of deleted versions to the filesystem.
	Defragment(ctx context.Context) *kv.Error
}

// addUsage adds the quota, the alarms and the sizes to a status. As in etcd, the size in use
// includes the history, and the total size also includes space that defragmentation would free.
func (s *Server) addUsage(ctx context.Context, r *pb.StatusResponse) {
	storage := s.options.Storage
	if storage == nil {
		return
	}
	if stored, onDisk, ok := storage.Bytes(ctx); ok {
		r.DbSizeInUse = stored
		r.DbSize = max(stored, onDisk, 1)
	}
	if q, ok := storage.Quota(); ok {
		r.DbSizeQuota = q.BytesMax
	}
	for _, a := range s.alarms(ctx) {
		r.Errors = append(r.Errors, a.String())
	}
}

// alarms returns a NOSPACE alarm while the quota is exhausted or the disks are full.
func (s *Server) alarms(ctx context.Context) []*pb.AlarmMember {
	if storage := s.options.Storage; storage != nil {
		if q, ok := storage.Quota(); ok && q.Full() || storage.OutOfSpace(ctx) {
			return []*pb.AlarmMember{{MemberID: uint64(s.options.Member), Alarm: pb.AlarmType_NOSPACE}}
		}
	}
	return nil
}
