package snapshot

import (
	"bytes"
	"crypto/sha256"
	"io"
	"os"

	"github.com/kvd-db/kvd/kv"
)

// Names of etcd's buckets, and of keys in the bucket "meta".
const (
	bucketKey     = "key"
	bucketLease   = "lease"
	bucketMeta    = "meta"
	bucketMembers = "members"
	bucketRemoved = "members_removed"
	bucketCluster = "cluster"
	bucketAuth    = "auth"
	bucketAlarm   = "alarm"
	bucketUsers   = "authUsers"
	bucketRoles   = "authRoles"

	metaScheduled = "scheduledCompactRev" // revision of the most recently started compaction
	metaFinished  = "finishedCompactRev"
)

// File is an etcd snapshot file that is open for reading.
type File struct {
	close   func() error
	pages   pages
	buckets map[string]bucket
	live    io.ReaderAt // set by OpenLive, in place of pages and buckets

	// Checked is true if the file ends with a checksum, which Open has verified. Files from etcdctl
	// snapshot save have a checksum; a copy of member/snap/db does not.
	Checked bool
	// Compacted is the store's compaction revision, or 0 if it was never compacted.
	Compacted kv.Revision
}

// bucket locates a bucket's B+ tree, which either has a root page or is stored inline in its
// parent's element.
type bucket struct {
	root   uint64
	inline []byte
}

// Open opens a snapshot file. If the file has a checksum, Open reads the whole file to verify it.
func Open(path string) (*File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "%v", err)
	}
	f, err := read(file)
	if err != nil {
		_ = file.Close() // the file was only read
		e := kv.AsError(err)
		return nil, e.WithMessage("%s: %s", path, e.Quote())
	}
	f.close = file.Close
	return f, nil
}

// Close closes the file.
func (f *File) Close() error { return f.close() }

func read(file *os.File) (*File, error) {
	info, err := file.Stat()
	switch {
	case err != nil:
		return nil, readError(err)
	case !info.Mode().IsRegular():
		return nil, kv.Errorf(kv.Invalid, "not a regular file")
	}
	return readAt(file, info.Size())
}

// readAt opens a snapshot of the given size in bytes.
func readAt(file io.ReaderAt, size int64) (*File, error) {
	f := &File{pages: pages{file: file, size: size}}
	const sector = 512 // every bbolt page size is a multiple of this
	if size%sector == sha256.Size {
		f.pages.size -= sha256.Size
	}
	if err := f.pages.open(); err != nil {
		return nil, err
	}
	if f.pages.size < size {
		if err := f.check(); err != nil {
			return nil, err
		}
	}
	if err := f.find(); err != nil {
		return nil, err
	}
	return f, nil
}

// check verifies the SHA-256 checksum at the end of the file.
func (f *File) check() error {
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(f.pages.file, 0, f.pages.size)); err != nil {
		return readError(err)
	}
	var want [sha256.Size]byte
	if _, err := f.pages.file.ReadAt(want[:], f.pages.size); err != nil {
		return readError(err)
	}
	if !bytes.Equal(h.Sum(nil), want[:]) {
		return kv.Errorf(kv.Invalid, "the file is damaged: checksum mismatch; save the snapshot again with etcdctl snapshot save")
	}
	f.Checked = true
	return nil
}

// find locates the buckets and reads the compaction revision.
func (f *File) find() error {
	f.buckets = map[string]bucket{}
	err := f.pages.walk(f.pages.root, func(flags uint32, name, value []byte) (bool, error) {
		const headBytes = 16 // bucket header: root page ID, and a sequence number that etcd does not use
		if flags&leafBucket == 0 || len(value) < headBytes {
			return false, f.pages.damaged(f.pages.root, "a root element is not a bucket")
		}
		x := bucket{root: order.Uint64(value)}
		if x.root == 0 {
			x.inline = bytes.Clone(value[headBytes:])
		}
		f.buckets[string(name)] = x
		return true, nil
	})
	if err != nil {
		return err
	}
	if _, ok := f.buckets[bucketKey]; !ok {
		return kv.Errorf(kv.Invalid, "the file has no etcd v3 key bucket")
	}
	return f.each(bucketMeta, f.noteCompaction)
}

// noteCompaction raises Compacted for an element of the bucket "meta". A compaction that was only
// scheduled counts too, because it may already have deleted some history.
func (f *File) noteCompaction(name, value []byte) error {
	if n := string(name); n == metaScheduled || n == metaFinished {
		at, ok := parseRevisionKey(value)
		if !ok {
			return kv.Errorf(kv.Invalid, "the file is damaged: %s has the invalid value %x", n, value)
		}
		f.Compacted = max(f.Compacted, at.revision)
	}
	return nil
}

// each calls do for each element of the named bucket, if the bucket exists. The key and value are
// valid only during the call.
func (f *File) each(name string, do func(key, value []byte) error) error {
	if f.live != nil {
		return f.eachLive(name, do)
	}
	x, ok := f.buckets[name]
	if !ok {
		return nil
	}
	each := func(_ uint32, key, value []byte) (bool, error) {
		err := do(key, value)
		return err == nil, err
	}
	if x.root == 0 {
		return f.pages.walkInline(x.inline, each)
	}
	return f.pages.walk(x.root, each)
}

// Others holds the numbers of etcd's own administrative objects in a file.
type Others struct{ Members, Alarms, Users, Roles int }

// Others counts the members, alarms, users and roles in the file.
func (f *File) Others() (o Others, err error) {
	for name, n := range map[string]*int{
		bucketMembers: &o.Members, bucketAlarm: &o.Alarms, bucketUsers: &o.Users, bucketRoles: &o.Roles,
	} {
		if err := f.each(name, func(_, _ []byte) error { *n++; return nil }); err != nil {
			return o, err
		}
	}
	return o, nil
}
