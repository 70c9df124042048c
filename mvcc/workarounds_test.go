package mvcc

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// markerWitness checks what is durable whenever the marker of the manifest changes.
type markerWitness struct {
	*MemFS
	t       *testing.T
	newest  string
	removed int
}

const manifestMarker = "marker.manifest."

func (w *markerWitness) wantDurable(path, before string) {
	if _, err := CrashClone(w.MemFS).Stat(path); err != nil {
		w.t.Errorf("%s is not durable before %s", path, before)
	}
}

func (w *markerWitness) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.Contains(name, manifestMarker) {
		w.wantDurable(w.PathJoin(w.PathDir(name), name[strings.Index(name, "MANIFEST-"):]), "its marker is created")
		w.newest = name
	}
	return w.MemFS.Create(name, category)
}

func (w *markerWitness) Remove(name string) error {
	if strings.Contains(name, manifestMarker) {
		w.wantDurable(w.newest, "the old marker is removed")
		w.removed++
	}
	return w.MemFS.Remove(name)
}

func TestManifestIsSwitchedInDurableSteps(t *testing.T) {
	for _, deterministic := range []bool{false, true} {
		w := &markerWitness{MemFS: NewMemFS(), t: t}
		e := openTest(t, Options{FS: w, Deterministic: deterministic, tune: func(o *pebble.Options) { o.MaxManifestFileSize = 1 }})
		for ts := range kv.Timestamp(4) {
			put(t, e, "key", ts+1, []byte("value"))
			must(t, e.Flush())
		}
		must(t, e.Close())
		if w.removed == 0 {
			t.Error("the manifest was never switched")
		}
	}
}
