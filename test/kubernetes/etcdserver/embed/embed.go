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

	"github.com/kvd-db/kvd/test/etcd/store"
)

// SpacesVariable names a file with a line for each keyspace that is served already: its URLs, with commas between. Each is given away once.
const SpacesVariable = "KVD_TEST_SPACES"

// Config is what tests set.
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

// NewConfig is an empty Config.
func NewConfig() *Config { return &Config{} }

// InitialClusterFromName has no effect.
func (*Config) InitialClusterFromName(string) string { return "" }

// NewZapLoggerBuilder has no effect: members log to files.
func NewZapLoggerBuilder(*zap.Logger) func(*Config) error { return nil }

// Etcd is a store that was empty when the test got it.
type Etcd struct{ Server *Server }

// Server is the part of an Etcd that is asked for its addresses.
type Server struct {
	urls Cluster
	stop func()
}

// StartEtcd gives away the next keyspace that is served already, or starts a store if none is.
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

// spaces has the lines of the file that SpacesVariable names; nil if it names none.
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

// Close ends a store that was started for the test.
func (e *Etcd) Close() { e.Server.stop() }

// Err never says anything: nobody ends the members but Close.
func (e *Etcd) Err() <-chan error { return nil }

// ReadyNotify is closed: the store was ready when StartEtcd returned.
func (s *Server) ReadyNotify() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// Stop ends a store that was started for the test.
func (s *Server) Stop() { s.stop() }

// Cluster is where the store serves.
func (s *Server) Cluster() Cluster { return s.urls }

// Cluster are the URLs of a store's members.
type Cluster []string

// ClientURLs are for etcd's clients.
func (c Cluster) ClientURLs() []string { return c }
