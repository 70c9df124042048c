package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvd-db/kvd/internal/load"
)

// etcdQuota is the size limit of a member's database file, chosen so that no run reaches it. It has
// no other effect.
const etcdQuota = 64 << 30

// etcdSide is an etcd cluster and its clients.
type etcdSide struct {
	cluster   cluster
	version   string
	certs     certificates
	endpoints []string // client addresses, by member
	client    *clientv3.Client
	leader    *clientv3.Client // connects only to the leader; opened on first use
}

// startEtcd starts a cluster with its data in settings.dir.
func startEtcd(ctx context.Context, settings settings) (*etcdSide, error) {
	g, dir := settings.network, settings.dir
	n := g.servers()
	ports, err := g.addresses(2 * n)
	if err != nil {
		return nil, err
	}
	s := &etcdSide{cluster: cluster{side: "etcd"}, endpoints: ports[:n], certs: g.certs}
	var peers []string
	for i, peer := range ports[n:] {
		peers = append(peers, fmt.Sprintf("etcd%d=%s", i+1, g.certs.url(peer)))
	}
	for i := range n {
		name := fmt.Sprint("etcd", i+1)
		s.cluster.processes = append(s.cluster.processes, &process{
			name: name, path: settings.etcdnode, logPath: filepath.Join(dir, name+".log"), host: g.host(i), syncs: settings.syncs,
			args: []string{
				"-name", name, "-data", filepath.Join(dir, name), "-client", ports[i], "-peer", ports[n+i],
				"-cluster", strings.Join(peers, ","), "-quota", fmt.Sprint(etcdQuota), "-certs", g.certs.node,
			},
		})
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

func (s *etcdSide) connect(ctx context.Context) error {
	lines, err := s.cluster.start(ctx)
	if err != nil {
		return err
	}
	if _, after, ok := strings.Cut(lines[0], "version="); ok {
		s.version = after
	}
	s.client, err = openEtcd(s.endpoints, s.certs.config)
	return err
}

func openEtcd(endpoints []string, c *tls.Config) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: c, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

func (s *etcdSide) processes() *cluster { return &s.cluster }

func (s *etcdSide) etcdEndpoints() []string { return s.endpoints }

func (s *etcdSide) etcdTLS() *tls.Config { return s.certs.config }

func (s *etcdSide) target(string) load.Target { return &etcdTarget{client: s.client} }

// pinned returns a target that connects only to the current leader.
func (s *etcdSide) pinned(ctx context.Context, _ string) (load.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, settleOpMax)
	defer cancel()
	i, err := s.leaderIndex(ctx)
	if err != nil {
		return nil, err
	}
	if s.leader == nil {
		if s.leader, err = openEtcd(s.endpoints[i:i+1], s.certs.config); err != nil {
			return nil, err
		}
	}
	s.leader.SetEndpoints(s.endpoints[i])
	return &etcdTarget{client: s.leader}, nil
}

func (s *etcdSide) makeSpace(context.Context, string, int) error { return nil }

func (s *etcdSide) leaders(ctx context.Context, _ string) string {
	ctx, cancel := context.WithTimeout(ctx, settleOpMax)
	defer cancel()
	i, err := s.leaderIndex(ctx)
	if err != nil {
		return fmt.Sprintf("unknown (%v)", err)
	}
	parts := slices.Repeat([]string{"0"}, len(s.endpoints))
	parts[i] = "1"
	return strings.Join(parts, "/")
}

// leaderIndex returns the index of the member that reports itself as the leader.
func (s *etcdSide) leaderIndex(ctx context.Context) (int, error) {
	var errs []error
	for i, e := range s.endpoints {
		r, err := s.client.Status(ctx, e)
		if err == nil && r.Leader != 0 && r.Leader == r.Header.MemberId {
			return i, nil
		}
		errs = append(errs, err)
	}
	return 0, fmt.Errorf("etcd has no leader: %w", errors.Join(errs...))
}

func (s *etcdSide) stop() {
	for _, c := range []*clientv3.Client{s.client, s.leader} {
		if c != nil {
			_ = c.Close()
		}
	}
	s.cluster.stop()
}
