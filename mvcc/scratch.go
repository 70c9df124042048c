package mvcc

import (
	"cmp"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// WithScratch calls fn with a temporary copy of a closed store and then deletes the copy. Sstables
// and blob files are immutable, so they are hard-linked and need no extra space. The copy is in the
// staging directory, which Open empties after a crash.
func WithScratch(opts Options, fn func(*Engine) error) error {
	opts.setDefaults()
	fs, from := opts.FS, opts.Dir
	opts.Dir = fs.PathJoin(from, stagingDirName, "scratch")
	defer func() { _ = fs.RemoveAll(opts.Dir) }()
	if err := linkStore(fs, from, opts.Dir); err != nil {
		return wrapError("creating a scratch copy in "+opts.Dir, err)
	}
	e, err := Open(opts)
	if err != nil {
		return err
	}
	return cmp.Or(fn(e), e.Abandon())
}

func linkStore(fs FS, from, to string) error {
	names, err := fs.List(from)
	if err := cmp.Or(err, fs.RemoveAll(to), fs.MkdirAll(to, 0o700)); err != nil {
		return err
	}
	for _, name := range names {
		if name == stagingDirName || kv.Litter(name) {
			continue
		}
		take := vfs.Copy
		if strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob") {
			take = vfs.LinkOrCopy
		}
		if err := take(fs, fs.PathJoin(from, name), fs.PathJoin(to, name)); err != nil {
			return err
		}
	}
	return nil
}
