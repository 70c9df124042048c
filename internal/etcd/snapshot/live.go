package snapshot

import (
	"bytes"
	"errors"
	"math"
	"os"

	"github.com/kvd-db/kvd/kv"
)

// OpenLive opens the database of a member that may be running, without locking it. Every element
// that the File yields was committed, but later elements may come from later transactions. The
// result therefore suits a survey, but not an import.
func OpenLive(path string) (*File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "%v", err)
	}
	f := &File{close: file.Close, live: file}
	if err := f.eachLive(bucketMeta, f.noteCompaction); err != nil {
		_ = file.Close() // the file was only read
		return nil, kv.Errorf(kv.KindOf(err), "%s: %s", path, kv.AsError(err).Message)
	}
	return f, nil
}

// version reads the pages of one transaction. bbolt may reuse them once the next transaction has
// committed, so a read counts only if that has not happened by its end.
type version struct {
	pages    pages
	outdated bool
}

func (v *version) ReadAt(b []byte, at int64) (int, error) {
	n, err := v.pages.file.ReadAt(b, at)
	var newest uint64
	for _, at := range [...]int64{0, v.pages.bytes} {
		if m := v.pages.meta(at); m != nil {
			newest = max(newest, order.Uint64(m[48:]))
		}
	}
	if newest != v.pages.transaction {
		v.outdated = true
		return 0, errors.New("the file has changed")
	}
	return n, err
}

// eachLive is like each. After every commit, it continues in the new tree after the last key.
func (f *File) eachLive(name string, do func(key, value []byte) error) error {
	const attemptsMax = 1000 // in a row without progress; an attempt is much faster than a commit
	var last []byte
	for attempts := 0; attempts < attemptsMax; attempts++ {
		v := &version{pages: pages{file: f.live, size: math.MaxInt64}} // the file grows
		if err := v.pages.open(); err != nil {
			return err
		}
		current := &File{pages: v.pages}
		current.pages.file = v
		err := current.find()
		if err == nil {
			current.pages.from = bytes.Clone(last)
			err = current.each(name, func(key, value []byte) error {
				if bytes.Compare(key, last) <= 0 {
					return nil
				}
				last, attempts = append(last[:0], key...), 0
				return do(key, value)
			})
		}
		if !v.outdated {
			return err
		}
	}
	return kv.Errorf(kv.Unavailable, "the database changes faster than it can be read; try again when etcd is less busy")
}
