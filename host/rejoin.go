package host

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/host/internal/datadir"
	"github.com/kvd-db/kvd/internal/dial"
	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/kv"
)

// openDataDir opens the data directory. If it belongs to an etcd member that was removed and then
// added again, it is renamed, and an empty one takes its place (rule O9).
func openDataDir(o *Options) (*datadir.Dir, error) {
	options := datadir.Options{Path: o.Data, Support: o.Timing.Support}
	dir, err := datadir.Open(options)
	if err != nil || !o.EtcdMember || !addedAgain(o, dir.Current()) {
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
		err = durable.MkdirAll(path, 0o750)
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "member %d was removed and added again, but its old store cannot be set aside: %v; move the contents of %s away", old.Node, err, o.Data)
	}
	o.Log.Warn("this member was removed and added again; its old store was set aside, and can be deleted once the member is healthy", "node", old.Node, "path", aside)
	return datadir.Open(options)
}

// addedAgain reports whether the store's own cluster no longer lists its node, and waits for a new
// member at this address.
func addedAgain(o *Options, s *Store) bool {
	if !s.IsMember() || o.Admin == nil {
		return false
	}
	through := findInformed(o, s)
	if through == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), coreSilenceMax)
	defer cancel()
	for {
		a, err := o.Admin(ctx, through, membersRequest())
		if err == nil {
			return expectsSuccessor(a.Members.Members, s.Node, o.Network.Advertise)
		}
		if !slices.Contains(retryElsewhere, kv.KindOf(err)) || !sleep(ctx, retryEvery) {
			return false
		}
	}
}

// findInformed returns the address of a node of the store's cluster whose registry suggests that the
// store's node was removed, or "". It needs no leader, because a quorum may be waiting for this node.
func findInformed(o *Options, s *Store) string {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var informed atomic.Value
	var group sync.WaitGroup
	for _, address := range o.Join {
		if address == o.Network.Advertise {
			continue
		}
		group.Go(func() {
			one, end := dial.WithTimeout(ctx, address, 2*peerCallTimeout) // one is for the handshake
			defer end()
			a, err := o.Admin(one, address, &kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}})
			if err != nil || a.Topology.ClusterID != s.Cluster {
				return
			}
			if slices.ContainsFunc(a.Topology.Nodes, func(n kv.NodeInfo) bool {
				return n.ID == s.Node && n.Replaced || n.ID > s.Node && !n.Replaced && n.Address == o.Network.Advertise
			}) {
				informed.Store(address)
			}
			time.AfterFunc(retryEvery, cancel) // a node that is down must not delay every start
		})
	}
	group.Wait()
	address, _ := informed.Load().(string)
	return address
}

// expectsSuccessor reports whether node old is not a member, and a later member that has not started
// has the given address.
func expectsSuccessor(members []kv.Member, old kv.NodeID, address string) bool {
	here := func(url string) bool { return strings.HasSuffix(url, "://"+address) }
	return !slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == old }) &&
		slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID > old && !m.Joined && slices.ContainsFunc(m.PeerURLs, here) })
}

func membersRequest() *kv.AdminRequest {
	return &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}}
}
