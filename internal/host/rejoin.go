package host

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/kv"
)

// openDataDir opens the data directory. If it belongs to an etcd member that was removed and then
// added again, it is renamed, and an empty one takes its place (rule O9).
func (h *Host) openDataDir() (*datadir.Dir, error) {
	o := &h.options
	options := datadir.Options{Path: o.Data, Support: o.Timing.Support}
	dir, err := datadir.Open(options)
	if err != nil || !o.EtcdMember || !h.addedAgain(dir) {
		return dir, err
	}
	defer dir.Close()
	old := dir.Current()
	path, err := filepath.EvalSymlinks(o.Data) // a link must keep leading to the same disk
	aside := fmt.Sprintf("%s.removed-%d-%016x", path, old.Node, old.StoreID)
	if err == nil {
		err = durable.Rename(path, aside)
	}
	if err == nil {
		err = durable.MkdirAll(path, 0o700)
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid,
			"member %d was removed and added again, but its old store cannot be set aside: %v; move the contents of %s away", old.Node, err, o.Data)
	}
	o.Log.Warn(
		"this member was removed and added again; its old store was set aside, and can be deleted once the member is healthy",
		"node", old.Node, "path", aside)
	return datadir.Open(options)
}

func (h *Host) addedAgain(dir *datadir.Dir) bool {
	h.life.mu.Lock()
	defer h.life.unlock()
	h.dir = dir
	return lifecycle.AddedAgain(task{host: h, ctx: context.Background()},
		h.lifecycleConfig(h.options.Network.Advertise))
}
