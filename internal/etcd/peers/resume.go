package peers

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

// Resume corrects the addresses that the flags have put into o. flag holds the member's peer URLs
// according to the flags, and imported those in the etcd data that it is about to take over. Resume
// returns the peer URLs to advertise, or nil for the listen address, and whether they replace the
// listed ones.
func (l *List) Resume(o *host.Options, flag, imported []string) (urls []string, replace bool, err error) {
	var known bool
	var members []kv.Member
	store := readStore(l.dir)
	l.record.Own = imported
	if store != nil {
		if known, err = l.load(); err != nil {
			return nil, false, err
		}
		members = l.askMembers(o, store)
		l.node = store.Node
		l.take(members)
	}
	if members != nil && !slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == l.node }) {
		known = false
		l.record.Own = nil // the member was removed, and may have been added again (rule O9)
	}
	unchanged := known && slices.Equal(flag, l.record.Flag)
	urls, replace = l.choose(flag, known)
	l.record.Flag = flag
	l.record.Pending = replace
	if replace {
		l.record.Own = urls
	}
	flagged := o.Network.Advertise
	if len(urls) > 0 {
		o.Network.Advertise = addressOf(urls[0])
	}
	if store == nil {
		return urls, replace, nil
	}
	// Another cluster at a --join address can stop the node, whose directory may be the wrong one.
	// That is ruled out if the node has its old flag, and its own cluster has just listed it.
	o.Join = slices.DeleteFunc(o.Join, func(address string) bool {
		return address == flagged ||
			unchanged && members != nil &&
				!slices.ContainsFunc(members, func(m kv.Member) bool { return m.Address == address })
	})
	for _, u := range l.record.Others { // all members may have moved to their listed URLs at once
		if known && !slices.ContainsFunc(store.Peers, func(n kv.NodeInfo) bool { return n.Address == addressOf(u) }) {
			o.Join = append(o.Join, addressOf(u))
		}
	}
	return urls, replace, nil
}

// choose decides between the listed peer URLs and those of the flags. A flag that has changed since
// the last start moves the member, and one that has not may be outdated. Either gives way if the
// member evidently listens at the other.
func (l *List) choose(flag []string, known bool) (urls []string, replace bool) {
	r, given := &l.record, flags.Texts(l.cluster.Advertise)
	switch {
	case len(r.Own) == 0, given == nil && (!known || r.Own[0] == r.Derived):
		return given, true
	case given != nil && (!known || !slices.Equal(flag, r.Flag)):
		if l.listensInstead(r.Own[0], given[0]) {
			return r.Own, r.Pending || !known
		}
		return given, true
	case given != nil && l.listensInstead(given[0], r.Own[0]):
		return given, false
	}
	return r.Own, r.Pending
}

// listensInstead reports whether the member listens at exactly the address of url, and cannot be
// listening at that of other.
func (l *List) listensInstead(url, other string) (exact bool) {
	name, port, _ := net.SplitHostPort(addressOf(other))
	for _, u := range l.cluster.Listen {
		h, p, _ := net.SplitHostPort(u.Address)
		if ip, want := net.ParseIP(h), net.ParseIP(name); p == port &&
			(ip == nil || want == nil || ip.IsUnspecified() || ip.Equal(want)) {
			return false
		}
		exact = exact || u.Address == addressOf(url)
	}
	return exact
}

// readStore returns the store in dir, or nil at a first start. host.Open reports any other error.
func readStore(dir string) *lifecycle.Store {
	s, err := host.OpenSurvivor(dir)
	if err != nil {
		return nil
	}
	defer s.Close()
	return s.Store()
}

// clusterID is the cluster that a call expects.
type clusterID uint64

// ClusterID implements identity.Node.
func (id clusterID) ClusterID() uint64 { return uint64(id) }

// askMembers returns the current member list, which may have changed while this member was down. It
// returns nil if the cluster has no leader.
func (l *List) askMembers(o *host.Options, s *lifecycle.Store) []kv.Member {
	const timeout = 2 * time.Second // covers an election, but a quorum may be waiting for this node
	ctx, cancel := context.WithCancel(identity.Expect(context.Background(), clusterID(s.Cluster)))
	defer cancel()
	var first atomic.Pointer[kv.MembersAnswer]
	var group sync.WaitGroup
	for _, n := range s.Peers {
		if n.ID == s.Node || n.Replaced {
			continue
		}
		group.Go(func() {
			dial.Await(ctx, n.Address)
			one, connect, end := dial.WithAdaptiveTimeout(ctx, timeout, certs.TCP)
			defer end()
			a, err := server.AdminDialer{Certs: o.Network.Dialer(), Connect: connect}.Ask(one, n.Address,
				&kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
			if err == nil && first.CompareAndSwap(nil, a.Members) {
				cancel()
			}
		})
	}
	group.Wait()
	if first.Load() == nil {
		return nil
	}
	return first.Load().Members
}
