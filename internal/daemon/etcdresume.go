package daemon

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/etcd/peers"
	"github.com/kvd-db/kvd/internal/etcd/takeover"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// resumeMember applies --force-new-cluster, and gives the member list precedence over the flags from
// which c was made. flag holds the member's peer URLs according to those. move may be nil.
func resumeMember(c *config, e *flags.Config, flag []string, move *takeover.Move) error {
	list, n := peers.New(c.host.Data, e.Cluster), &c.host.Network
	dialOnly, err := openEtcdCerts(e, e.PeerDialTLS, slices.Concat(e.Cluster.Listen, e.Cluster.Advertise))
	if err != nil {
		e.Warnings = append(e.Warnings, "members with https peer URLs will be unreachable: "+errorMessage(err))
	}
	folder := cmp.Or(n.Certs, dialOnly)
	if folder != nil {
		n.PeerDialer = folder.NodeDialer(list.Security)
	}
	if n.Certs != nil && list.ListensPlain() {
		n.Insecure = true
		n.PlainAt = list.PlainAt()
	}
	var imported []string
	var others [][]string
	if move != nil {
		imported, others = move.PeerURLs()
	}
	// A single member whose import was interrupted has nobody to drop, and may have no replicas yet.
	importsAlone := imported != nil && others == nil
	if e.Cluster.ForceNew && host.InCluster(c.host.Data) && !importsAlone {
		plan, err := peers.Force(c.host.Data, folder, imported != nil)
		if err != nil {
			return err
		}
		if plan != nil {
			e.Warnings = append(e.Warnings, fmt.Sprintf("dropped %d other members, and any writes that only they have; they need empty data directories to join again", len(plan.Lost)))
		}
	}
	if e.Cluster.ForceNew {
		e.Warnings = append(e.Warnings, "remove --force-new-cluster before you add members, because it applies at every start")
	}
	urls, replace, err := list.Resume(&c.host, flag, imported)
	if err != nil {
		return err
	}
	if flag != nil && !slices.Equal(urls, flag) {
		e.Warnings = append(e.Warnings, fmt.Sprintf("the --initial-* flags are outdated; this member's peer URLs are %q", strings.Join(urls, ",")))
	}
	note := followMembers(c, list, dialOnly)
	for _, l := range c.listeners {
		if l, ok := l.(*etcdListener); ok {
			l.options.PeerURLs = urls
			l.options.KeepPeerURLs = !replace
			if l.options.Keyspace == flags.Keyspace {
				l.options.OnMembers = note
			}
		}
	}
	return nil
}

// followMembers makes the node save the list when it has started, and returns the function that
// keeps the list current. The node also watches dialOnly, which may be nil and which no port uses.
func followMembers(c *config, list *peers.List, dialOnly *certs.Folder) func([]kv.Member, bool) {
	// log is set by prepare, which runs before any listener can report a member list.
	var log hclog.Logger
	var failing atomic.Bool
	report := func(err error) { // not fatal, because a node with a full disk must still serve
		if before := failing.Swap(err != nil); err != nil && !before {
			log.Error("failed to save the members' peer URLs; retrying", "error", err)
		}
	}
	next := c.prepare
	c.prepare = func(ctx context.Context, n listenerNode) error {
		if dialOnly != nil {
			n.host.WatchCerts("dial", dialOnly)
		}
		scheme := "http://"
		log = n.log
		if n.host.HasCerts() {
			scheme = "https://"
		}
		report(list.Started(n.host.Info().ID, scheme+n.host.Address()))
		if next == nil {
			return nil
		}
		return next(ctx, n)
	}
	return func(members []kv.Member, current bool) { report(list.Note(members, current)) }
}
