package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/server/v3/embed"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "etcdnode:", err)
		os.Exit(1)
	}
}

// member holds the configurable settings of an etcd member. All others keep etcd's defaults.
type member struct {
	name, data, client, peer, cluster string

	progress time.Duration
	quota    int64
	certs    string
}

func run(args []string) error {
	var m member
	f := flag.NewFlagSet("etcdnode", flag.ContinueOnError)
	f.StringVar(&m.name, "name", "", "name of the member in -cluster")
	f.StringVar(&m.data, "data", "", "data directory")
	f.StringVar(&m.client, "client", "", "HOST:PORT for clients")
	f.StringVar(&m.peer, "peer", "", "HOST:PORT for the other members")
	f.StringVar(&m.cluster, "cluster", "", "NAME=http://HOST:PORT of every member's peer port, separated by commas")
	f.DurationVar(&m.progress, "progress", 0, "interval of progress notifications for idle watches; 0 selects etcd's default")
	f.Int64Var(&m.quota, "quota", 0, "size limit of the database in bytes; 0 selects etcd's default")
	f.StringVar(&m.certs, "certs", "", "directory with ca.crt, tls.crt and tls.key; enables TLS and requires certificates from clients and peers")
	if err := f.Parse(args); err != nil {
		return err
	}
	if m.name == "" || m.data == "" || m.client == "" || m.peer == "" || m.cluster == "" {
		return errors.New("all of -name, -data, -client, -peer and -cluster are needed")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return m.serve(ctx)
}

// serve runs the member until ctx ends.
func (m member) serve(ctx context.Context) error {
	e, err := embed.StartEtcd(m.config())
	if err != nil {
		return err
	}
	defer e.Close()
	select {
	case <-e.Server.ReadyNotify():
		fmt.Fprintf(os.Stderr, "ready client=%s version=%s\n", m.client, version.Version)
	case err := <-e.Err():
		return err
	case <-ctx.Done():
		return nil
	}
	select {
	case err := <-e.Err():
		return err
	case <-ctx.Done():
		return nil
	}
}

// config keeps the defaults of all settings that affect speed: fsync is on, the heartbeat interval
// is 100 ms, and the election timeout is 1 s.
func (m member) config() *embed.Config {
	c := embed.NewConfig()
	c.Name, c.Dir, c.InitialCluster = m.name, m.data, m.cluster
	client, peer := url.URL{Scheme: "http", Host: m.client}, url.URL{Scheme: "http", Host: m.peer}
	if m.certs != "" {
		client.Scheme, peer.Scheme = "https", "https"
		t := &c.ClientTLSInfo
		t.TrustedCAFile, t.CertFile, t.KeyFile = filepath.Join(m.certs, "ca.crt"), filepath.Join(m.certs, "tls.crt"), filepath.Join(m.certs, "tls.key")
		t.ClientCertAuth = true
		c.PeerTLSInfo = *t
		// Without a separate HTTP port, etcd serves gRPC over TLS through net/http, and warns about it.
		c.ListenClientHttpUrls = []url.URL{{Scheme: "https", Host: "127.0.0.1:0"}}
	}
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	c.WatchProgressNotifyInterval = m.progress
	c.QuotaBackendBytes = m.quota
	c.LogLevel = "warn"
	return c
}
