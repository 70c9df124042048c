package mistakes

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"syscall"
	"testing/fstest"
	"time"
)

// disk is a data directory.
type disk struct {
	path       string
	images     []*image
	displaces  bool // it may take the place of the nodes that had its address before
	refusable  bool // its node was displaced, copied or told to leave, so the cluster may refuse it
	standalone bool // it is started without the cluster's addresses
	restored   bool // it was restored from a snapshot
}

func (d *disk) String() string { return filepath.Base(d.path) }

// image is a snapshot of a disk, as of some moment between began and ended.
type image struct {
	name         string
	files        fstest.MapFS
	began, ended time.Time
	alone        bool    // its node was the only member
	witnesses    []*disk // the nodes that have certainly stored a later log position of its node
}

func (r *run) newDisk(prefix string) *disk { return &disk{path: r.newPath(prefix)} }

func (r *run) diskFrom(prefix string, i *image) *disk {
	d := r.newDisk(prefix)
	r.must(os.CopyFS(d.path, i.files))
	return d
}

// takeImage takes a snapshot of a machine's own disk. A process on it is suspended meanwhile.
func (r *run) takeImage(m *machine) *image {
	i := &image{name: r.newName("image"), began: time.Now()}
	if m.process.running() && m.mounted == m.own {
		r.must(m.process.Signal(syscall.SIGSTOP))
		defer func() { r.must(m.process.Signal(syscall.SIGCONT)) }()
	}
	// A signal takes effect later, so only two equal readings show that the copy is atomic.
	r.await("a snapshot of "+m.own.String(), func(context.Context) error {
		first, err := readTree(m.own.path)
		second, again := readTree(m.own.path)
		if i.files = second; !reflect.DeepEqual(first, second) {
			return errors.New("the files still change")
		}
		return errors.Join(err, again)
	})
	i.ended, m.own.images = time.Now(), append(m.own.images, i)
	r.note("copy %s to %s", m.own, i.name)
	return i
}

func readTree(dir string) (fstest.MapFS, error) {
	files, root := fstest.MapFS{}, os.DirFS(dir)
	return files, fs.WalkDir(root, ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if files[path] = (&fstest.MapFile{Mode: e.Type()}); !e.IsDir() {
			files[path].Data, err = fs.ReadFile(root, path)
		}
		return err
	})
}

// holds reports whether any file of a stopped node has the text. The write-ahead log is not
// compressed, so this finds a write even on a node that could not serve it.
func (r *run) holds(d *disk, text string) bool {
	files, err := readTree(d.path)
	if !errors.Is(err, fs.ErrNotExist) { // the node may have been killed before it made its directory
		r.must(err)
	}
	for _, f := range files {
		if bytes.Contains(f.Data, []byte(text)) {
			return true
		}
	}
	return false
}

// joined reports whether the identity file of a disk has the ID of the cluster under test.
func (r *run) joined(d *disk) bool {
	path := filepath.Join(d.path, "store")
	if r.asEtcd {
		path = filepath.Join(d.path, "kvd", "store")
	}
	identity, err := os.ReadFile(path)
	return err == nil && bytes.Contains(identity, binary.BigEndian.AppendUint64(nil, r.clusterID))
}

func (r *run) awaitJoined(m *machine) {
	r.await(m.name+" to join", func(context.Context) error {
		if !r.joined(m.own) {
			return errors.New("its identity file lacks the cluster's ID")
		}
		return nil
	})
}
