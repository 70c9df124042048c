// Package snapshot reads and writes etcd snapshot files, the format that etcdctl snapshot save
// produces and etcdutl snapshot restore consumes. It lets users migrate to and from kvd with etcd's
// own tools.
//
//	a file ─► Open (checksum, buckets) ─► Changes, Leases ─► kvcli import --etcd-snapshot
//	etcdctl snapshot save ─► api ─► Writer ─► a file
//
// A snapshot is a go.etcd.io/bbolt database, which consists of one B+ tree per named bucket. The
// bucket "key" holds all changes in revision order.
//
// The package uses bbolt to write files but has its own reader. Input files are untrusted, and
// bbolt can crash the process on a corrupt file.
//
// Invariants:
//   - The reader stays within the file's bounds and uses time and memory proportional to the file's
//     size. Malformed input causes an error, never a panic.
//   - Keys are user keys, without a keyspace prefix.
package snapshot
