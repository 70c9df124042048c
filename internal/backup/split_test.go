package backup

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// Another client splits partitions between two pages, so the map of this one is always old.
func TestPartitionsSplitMeanwhile(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const keys = 300
	w := newWorld(t, 3)
	other, cuts := w.nodes.Client().Admin().Router(), 0
	splitting := func(names ...string) Options {
		o, left := Options{RetryFor: small.RetryFor}, 3
		o.Progress = func(Progress) {
			for i := 0; i < len(names) && left > 0; i++ {
				cuts++
				if _, err := other.Admin(w.ctx, "", &kv.AdminRequest{Split: &kv.Split{Keyspace: names[i], Key: numbered(keys - cuts*37%keys)}}); err != nil {
					t.Error(err)
				}
			}
			left--
		}
		return o
	}
	w.create("hashed", client.ByHash(2))
	var dir string
	for _, value := range []string{"a", "b"} {
		for _, name := range []string{"default", "hashed"} {
			w.fill(name, keys, strings.Repeat(value, pageBytes/50))
			w.update(name, 10, func(tx *client.Tx, i int) { tx.Delete(numbered(cuts + 29*i)) })
		}
		what := What{Since: dir}
		dir = t.TempDir()
		must(t, w.try(dir, what, splitting("default", "hashed")))
	}
	w.create("default2", client.ByRange())
	for _, name := range []string{"default", "hashed"} {
		must(t, w.restore(dir, name, name+"2", splitting(name+"2")))
		w.has(name+"2", w.content(name))
	}
	if parts, err := w.In("default2").Admin().Partitions(w.ctx); err != nil || len(parts) != 7 {
		t.Errorf("%d partitions, %v; want the 4 of the backup, and 3 more", len(parts), err)
	}
}
