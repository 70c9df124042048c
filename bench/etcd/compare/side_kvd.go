package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// openMax bounds the first connection to a cluster.
const openMax = 30 * time.Second

// kvdSide is a kvd cluster and its clients.
type kvdSide struct {
	cluster cluster
	certs   certificates
	members []child.Ready // the ready line of each process

	loadSpace string   // the keyspace of kvd's client during faults
	addresses []string // addresses of the etcd ports
	client    *client.Client
	lazy      *client.Client // with WithLazySnapshots; nil until it is needed
}

// sideBaseline is the build of kvd that -baseline names.
const sideBaseline = "baseline"

// startKvd starts a cluster with its data in settings.dir. The side is "kvd" or sideBaseline.
func startKvd(ctx context.Context, settings settings, side string) (*kvdSide, error) {
	g, dir := settings.network, settings.dir
	if side == sideBaseline {
		settings.kvd = settings.baseline
	}
	n := g.servers()
	all, err := g.addresses(2 * n)
	if err != nil {
		return nil, err
	}
	peers, endpoints := all[:n], all[n:]
	side = settings.variant.cluster(side)
	s := &kvdSide{cluster: cluster{side: side}, members: make([]child.Ready, n), addresses: endpoints, certs: g.certs}
	s.loadSpace = spaceHash1
	if settings.failovers > 0 {
		s.loadSpace = hashSpace(settings.partitions)
	}
	configure := settings.configureStart
	if settings.variant.asEtcd() {
		configure = settings.configureEtcd
		if s.certs, err = g.certs.asPeer(filepath.Join(dir, "certs-"+side)); err != nil {
			return nil, err
		}
	}
	for i := range n {
		name := fmt.Sprint(side, i+1)
		p := &process{name: name, path: settings.kvd, logPath: filepath.Join(dir, name+".log"), host: g.host(i), syncs: settings.syncs}
		configure(p, i, peers, endpoints[i])
		s.cluster.processes = append(s.cluster.processes, p)
	}
	if err := settings.confine(s.cluster.processes); err != nil {
		return nil, err
	}
	if err := s.connect(ctx); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

func (s *kvdSide) connect(ctx context.Context) error {
	lines, err := s.cluster.start(ctx)
	if err != nil {
		return err
	}
	for i, line := range lines {
		if s.members[i], err = child.ParseReady(line); err != nil {
			return fmt.Errorf("kvd %w", err)
		}
	}
	return s.open(ctx, "")
}

// open replaces the side's client with a new client in the given locality.
func (s *kvdSide) open(ctx context.Context, locality string) error {
	if s.client != nil {
		_ = s.client.Close()
	}
	var err error
	s.client, err = s.newClient(ctx, locality)
	return err
}

// newClient opens a client that the caller closes.
func (s *kvdSide) newClient(ctx context.Context, locality string, options ...client.Option) (*client.Client, error) {
	var addresses []string
	for _, m := range s.members {
		addresses = append(addresses, m.Address)
	}
	ctx, cancel := context.WithTimeout(ctx, openMax)
	defer cancel()
	options = append(options, client.WithLogger(slog.New(slog.DiscardHandler)), client.WithLocality(locality))
	if s.certs.client != "" {
		options = append(options, client.WithCerts(s.certs.client))
	}
	return client.Open(ctx, strings.Join(addresses, ","), options...)
}

func (s *kvdSide) processes() *cluster { return &s.cluster }

func (s *kvdSide) etcdEndpoints() []string { return s.addresses }

func (s *kvdSide) etcdTLS() *tls.Config { return s.certs.config }

func (s *kvdSide) target(space string) load.Target { return targetOf(s.client, space) }

func (s *kvdSide) lazyTarget(ctx context.Context, space string) (_ load.Target, err error) {
	if s.lazy == nil {
		if s.lazy, err = s.newClient(ctx, "", client.WithLazySnapshots()); err != nil {
			return nil, err
		}
	}
	return targetOf(s.lazy, space), nil
}

func targetOf(c *client.Client, space string) load.Target {
	t := &kvdTarget{client: c.In(space)}
	if n := bucketsOf(space); n > 0 {
		return &kvdHashTarget{kvdTarget: t, buckets: n}
	}
	return t
}

// pinned returns the ordinary target, because kvd's client already sends requests to the leader,
// and a keyspace with one partition has a single leader.
func (s *kvdSide) pinned(_ context.Context, space string) (load.Target, error) {
	return s.target(space), nil
}

func (s *kvdSide) makeSpace(ctx context.Context, space string, keys int) error {
	scheme, err := schemeOf(space, keys)
	if err != nil {
		return err
	}
	return s.client.Admin().CreateKeyspace(ctx, space, scheme)
}

func (s *kvdSide) leaders(ctx context.Context, space string) string {
	ctx, cancel := context.WithTimeout(ctx, settleOpMax)
	defer cancel()
	count, err := s.leaderCounts(ctx, space)
	if err != nil {
		return fmt.Sprintf("unknown (%v)", err)
	}
	parts := make([]string, len(s.members))
	for i, m := range s.members {
		parts[i] = fmt.Sprint(count[m.Node])
	}
	return strings.Join(parts, "/")
}

// leaderCounts returns how many partitions of a keyspace each node leads.
func (s *kvdSide) leaderCounts(ctx context.Context, space string) (map[kv.NodeID]int, error) {
	partitions, err := s.client.In(space).Admin().Partitions(ctx)
	if err != nil {
		return nil, err
	}
	count := map[kv.NodeID]int{}
	for _, p := range partitions {
		count[p.Leader]++
	}
	return count, nil
}

// memberOf returns the index of a node in s.members, or -1.
func (s *kvdSide) memberOf(node kv.NodeID) int {
	return slices.IndexFunc(s.members, func(m child.Ready) bool { return m.Node == node })
}

func (s *kvdSide) stop() {
	for _, c := range []*client.Client{s.client, s.lazy} {
		if c != nil {
			_ = c.Close()
		}
	}
	s.cluster.stop()
}
