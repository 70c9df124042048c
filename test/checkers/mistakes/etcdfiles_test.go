package mistakes

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
)

// saveSnapshot returns the database that etcdctl snapshot save would store, without its checksum.
func (r *run) saveSnapshot(m *machine) (database []byte, err error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), *stepTimeout/8)
	defer cancel()
	stream, err := pb.NewMaintenanceClient(m.conn).Snapshot(ctx, &pb.SnapshotRequest{})
	for err == nil {
		var part *pb.SnapshotResponse
		part, err = stream.Recv()
		database = append(database, part.GetBlob()...)
	}
	if err != io.EOF {
		return nil, err
	}
	return database[:len(database)-sha256.Size], nil
}

// restoreMember writes the parts of etcdutl snapshot restore's output that kvd reads, because
// etcdutl is in another, large module. As there, the IDs depend only on the peer URLs, and the log
// has one committed entry for each member. An empty database gives a member without keys.
func (r *run) restoreMember(m *machine, database []byte) *disk {
	d := r.newDisk("etcd")
	id := func(urls string) uint64 { return uint64(crc32.ChecksumIEEE([]byte(urls))) }
	write := func(dir, name string, data []byte) string {
		path := filepath.Join(d.path, "member", dir, name)
		r.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)))
		return path
	}
	index := uint64(len(r.machines))
	db, err := bbolt.Open(write("snap", "db", database), 0o600, nil)
	r.must(err)
	defer db.Close()
	r.must(db.Update(func(tx *bbolt.Tx) error {
		bucket := func(name string) *bbolt.Bucket {
			b, err := tx.CreateBucketIfNotExists([]byte(name))
			r.must(err)
			return b
		}
		bucket("key")
		bucket("members")
		r.must(tx.DeleteBucket([]byte("members")))
		for _, o := range r.machines {
			record, err := json.Marshal(snapshot.Member{ID: id(o.peer), Name: o.name, PeerURLs: []string{"http://" + o.peer}})
			r.must(errors.Join(err, bucket("members").Put(fmt.Appendf(nil, "%x", id(o.peer)), record)))
		}
		return errors.Join(
			bucket("meta").Put([]byte("consistent_index"), binary.BigEndian.AppendUint64(nil, index)),
			bucket("meta").Put([]byte("term"), binary.BigEndian.AppendUint64(nil, 1)))
	}))

	const metadata, hardState, snapshot = 1, 3, 5 // record types
	var log []byte
	var sum uint32
	for _, fields := range [][]uint64{{metadata, id(m.peer), id("cluster " + r.peers())}, {hardState, 1, 0, index}, {snapshot, index, 1}} {
		data := varintFields(fields[1:]...)
		sum = crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), data)
		record := protowire.AppendBytes(protowire.AppendTag(varintFields(fields[0], uint64(sum)), 3, protowire.BytesType), data)
		log = append(binary.LittleEndian.AppendUint64(log, uint64(len(record))), record...)
	}
	write("wal", "0000000000000000-0000000000000000.wal", log)
	return d
}

// varintFields encodes a protobuf message whose fields are numbered from 1.
func varintFields(values ...uint64) (b []byte) {
	for i, v := range values {
		b = protowire.AppendVarint(protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType), v)
	}
	return b
}
