// Package embed replaces the etcd server's package of the same name, which the Kubernetes storage
// tests use to start etcd. It gives each test an empty store on kvd or on real etcd, as selected by
// package store. The tests therefore run unmodified from their own module.
//
// The package declares only the names that those tests use. Their server settings, such as ports,
// files and logs, have no effect.
package embed

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// SpacesVariable is the environment variable that names a file of keyspaces that are already being
// served. Each line has the comma-separated URLs of one keyspace. Each keyspace is used only once.
const SpacesVariable = "KVD_TEST_SPACES"

// Config holds the settings that the Kubernetes tests set.
type Config struct {
	Dir                         string // an empty directory
	WatchProgressNotifyInterval time.Duration

	// These have no effect.
	Name, InitialCluster                  string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ClientTLSInfo                         transport.TLSInfo
	ZapLoggerBuilder                      func(*Config) error
	UnsafeNoFsync                         bool
}

// NewConfig returns an empty Config.
func NewConfig() *Config { return &Config{} }

// InitialClusterFromName has no effect.
func (*Config) InitialClusterFromName(string) string { return "" }

// NewZapLoggerBuilder has no effect: members log to files.
func NewZapLoggerBuilder(*zap.Logger) func(*Config) error { return nil }

// Etcd is an initially empty store for one test.
type Etcd struct{ Server *Server }

// Server provides the addresses of an Etcd.
type Server struct {
	urls Cluster
	stop func()
}

// StartEtcd returns the next unused keyspace from SpacesVariable, or starts a new store if that
// variable is not set.
func StartEtcd(c *Config) (*Etcd, error) {
	all, err := spaces()
	if err != nil {
		return nil, err
	}
	if all != nil {
		urls, open := <-all
		if !open {
			return nil, errors.New("the tests want more keyspaces than are served")
		}
		return &Etcd{&Server{strings.Split(urls, ","), func() {}}}, nil
	}
	kind, err := store.Chosen()
	if err != nil {
		return nil, err
	}
	s, err := store.Start(context.Background(), store.Options{Kind: kind, Dir: c.Dir, Progress: c.WatchProgressNotifyInterval})
	if err != nil {
		return nil, err
	}
	return &Etcd{&Server{s.Endpoints(), s.Stop}}, nil
}

// spaces returns a channel with the lines of the file that SpacesVariable names, or nil if the
// variable is not set.
var spaces = sync.OnceValues(func() (<-chan string, error) {
	path := os.Getenv(SpacesVariable)
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", SpacesVariable, err)
	}
	lines := strings.Fields(string(text))
	all := make(chan string, len(lines))
	for _, line := range lines {
		all <- line
	}
	close(all)
	return all, nil
})

// Close stops the store if StartEtcd started it.
func (e *Etcd) Close() { e.Server.stop() }

// Err returns a nil channel, because the members are expected to run until Close.
func (e *Etcd) Err() <-chan error { return nil }

// ReadyNotify returns a closed channel, because the store is ready when StartEtcd returns.
func (s *Server) ReadyNotify() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// Stop stops the store if StartEtcd started it.
func (s *Server) Stop() { s.stop() }

// Cluster returns the URLs of the store's members.
func (s *Server) Cluster() Cluster { return s.urls }

// Cluster holds the URLs of a store's members.
type Cluster []string

// ClientURLs returns the URLs for etcd clients.
func (c Cluster) ClientURLs() []string { return c }
