package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvd-db/kvd/internal/child"
)

// Options configures Start.
type Options struct {
	Kind    Kind
	Dir     string // an empty directory, for data and logs
	Members int    // 0 means three
	// Progress is the interval of progress notifications for idle watches that request them. 0
	// selects the server's default.
	Progress time.Duration
	// Spaces is the number of additional keyspaces that kvd serves, each as a separate, empty etcd
	// (see Store.Space). Real etcd does not support them.
	Spaces int
}

// Store is a list of members that form one cluster.
type Store struct {
	Kind    Kind
	Members []*Member
}

// Start starts a new store and waits until every member serves reads. The caller must call Stop.
func Start(ctx context.Context, o Options) (*Store, error) {
	path, err := o.Kind.program().build(ctx)
	if err != nil {
		return nil, err
	}
	const membersDefault = 3
	s := &Store{Kind: o.Kind, Members: make([]*Member, cmp.Or(o.Members, membersDefault))}
	each := 2 + o.Spaces
	ports, err := child.FreeAddresses(each * len(s.Members))
	if err != nil {
		return nil, err
	}
	for i := range s.Members {
		name, own := fmt.Sprint("member", i), ports[each*i:each*(i+1)]
		s.Members[i] = &Member{Name: name, dir: filepath.Join(o.Dir, name), path: path, Address: own[0], peer: own[1], spaces: own[2:]}
	}
	for i, m := range s.Members {
		m.args = o.Kind.arguments(s.Members, i, o.Progress)
	}
	if err := s.start(ctx); err != nil {
		s.Stop()
		return nil, err
	}
	return s, nil
}

// launch starts all members and waits until they are ready. It returns the earliest failure, because
// the other members may only be waiting for the one that failed.
func (s *Store) launch(ctx context.Context) error {
	for _, m := range s.Members {
		if err := m.launch(); err != nil {
			return err
		}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var waiting sync.WaitGroup
	for _, m := range s.Members {
		waiting.Go(func() {
			if err := m.waitReady(ctx); err != nil {
				fail(err)
			}
		})
	}
	waiting.Wait()
	return context.Cause(ctx)
}

func (s *Store) start(ctx context.Context) error {
	if err := s.launch(ctx); err != nil {
		return err
	}
	for _, m := range s.Members {
		if err := answers(ctx, m); err != nil {
			return fmt.Errorf("%s is ready but does not answer: %w; it said at last:\n%s", m.Name, err, m.LogTail())
		}
	}
	return nil
}

// answers waits until a member serves a linearizable read, which requires a leader.
func answers(ctx context.Context, m *Member) error {
	ctx, cancel := context.WithTimeout(ctx, readyMax)
	defer cancel()
	client, err := Open(m.URL())
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		_, err := client.Get(ctx, "health") // as etcdctl endpoint health does
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// Stop kills all members. Their data is no longer needed, so it skips a graceful shutdown.
func (s *Store) Stop() {
	for _, m := range s.Members {
		if m.process != nil {
			m.Kill()
		}
	}
}

// Endpoints returns the client URLs of all members.
func (s *Store) Endpoints() []string {
	var urls []string
	for _, m := range s.Members {
		urls = append(urls, m.URL())
	}
	return urls
}

// Space returns the URLs at which the members serve keyspace i of Options.Spaces.
func (s *Store) Space(i int) []string {
	var urls []string
	for _, m := range s.Members {
		urls = append(urls, "http://"+m.spaces[i])
	}
	return urls
}

// Open returns an etcd client for the given endpoints.
func Open(endpoints ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

// ErrNoLeader is returned by Leader if no member reports itself as the leader.
var ErrNoLeader = errors.New("no member names a leader")

// Leader returns the running member that reports itself as the leader.
func (s *Store) Leader(ctx context.Context) (*Member, error) {
	client, err := Open(s.Endpoints()...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for _, m := range s.Members {
		if !m.process.Running() {
			continue
		}
		status, err := client.Status(ctx, m.URL())
		if err == nil && status.Leader == status.Header.MemberId && status.Leader != 0 {
			return m, nil
		}
	}
	return nil, ErrNoLeader
}
