package takeover

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/kv"
)

// notice is in the place of etcd's database. etcd and etcdutl reject it, whereas etcd would rebuild a missing
// database from its log. kvd recognizes the file by this text, so it must not change.
const notice = `kvd has taken over this data directory, and the current data is in its subdirectory kvd.
The file db.before-kvd lacks every write since then.
To make a backup or to return to etcd, run etcdctl snapshot save.
`

// stopText is the content of the file that stops etcd after the directory member was deleted.
const stopText = `kvd keeps its data in the subdirectory kvd. This file keeps etcd from starting here without that data.
To return to etcd, run etcdctl snapshot save, and restore the snapshot into a new directory.
`

// stopFile has the name by which etcd recognizes the directory of a version 2 proxy. etcd refuses to start
// if it finds that name beside member, and cannot start a proxy in its place.
func (o *Options) stopFile() string { return filepath.Join(o.DataDir, "proxy") }

func (o *Options) formerDatabase() string { return o.database() + ".before-kvd" }

// hasNotice reports whether the notice is in the place of etcd's database.
func (o *Options) hasNotice() bool {
	f, err := os.Open(o.database())
	if err != nil {
		return false
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, int64(len(notice))+1)) // a short read does not match
	return string(text) == notice
}

// hasDatabase reports whether there is a file that may be a database of etcd.
func (o *Options) hasDatabase() bool {
	_, err := os.Stat(o.database())
	return !errors.Is(err, fs.ErrNotExist) && !o.hasNotice()
}

func (o *Options) writeNotice() error {
	if err := durable.MkdirAll(filepath.Dir(o.database()), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(o.database(), []byte(notice))
}

// Guard writes the notice if etcd's database is missing. etcd would take such a directory for a new
// one, and serve an empty store as a healthy member. The notice is lost with the directory member, so
// Guard adds the stop file to it. Guard may be called only while kvd's store belongs to a cluster,
// because a notice beside an empty store prevents a founding.
func Guard(o Options) (err error) {
	if isMissing(o.database()) {
		err = o.writeNotice()
	}
	if err == nil && isMissing(o.stopFile()) && o.hasNotice() {
		err = durable.WriteFile(o.stopFile(), []byte(stopText))
	}
	if err != nil {
		return kv.Errorf(kv.Invalid, "cannot write the notice that keeps etcd from starting empty: %v; make %s writable", err, o.DataDir)
	}
	return nil
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// Retire renames etcd's outdated database and puts a notice in its place. It may be called only
// after Finish. A second call completes one that was interrupted.
func (m *Move) Retire() error {
	o := &m.options
	var err error
	if o.hasDatabase() {
		defer m.close()
		if err := m.lockAndCompare(true); err != nil { // a restore may have replaced the file since Open
			return err
		}
		// With a link, a crash cannot leave the database missing. Not every filesystem has links.
		if os.Link(o.database(), o.formerDatabase()) != nil {
			err = durable.Rename(o.database(), o.formerDatabase())
		}
	}
	if err == nil && !o.hasNotice() {
		err = o.writeNotice()
	}
	if err != nil {
		return kv.Errorf(kv.Invalid, "cannot mark etcd's files as outdated: %v; make %s writable and restart", err, o.memberDir())
	}
	// From now on, every database is a restore, even one that equals the imported database.
	retired := m.decision
	retired.Database = ""
	return m.record(retired)
}
