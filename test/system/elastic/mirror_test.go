package elastic

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// lastKey is written when all else has been.
const lastKey = "the end"

// mirror follows a keyspace by one watch. Each change must build on the one before it, so none is lost or told twice.
type mirror struct {
	t        *testing.T
	client   *client.Client
	versions map[string]client.Timestamp
	changes  int
	ended    chan error
}

// startMirror begins with what is there, while nobody writes.
func startMirror(t *testing.T, c *client.Client) *mirror {
	m := &mirror{t: t, client: c, ended: make(chan error, 1)}
	var newest client.Timestamp
	m.versions, newest = m.scan()
	go func() { m.ended <- m.follow(t.Context(), newest) }()
	return m
}

func (m *mirror) scan() (versions map[string]client.Timestamp, newest client.Timestamp) {
	versions = map[string]client.Timestamp{}
	for p, err := range m.client.Scan(m.t.Context(), client.All()) {
		if err != nil {
			m.t.Fatal(err)
		}
		versions[string(p.Key)], newest = p.Version, max(newest, p.Version)
	}
	return versions, newest
}

func (m *mirror) follow(ctx context.Context, last client.Timestamp) error {
	options := []client.WatchOption{client.WithPrev()}
	if last != 0 { // the keyspace may be empty
		options = append(options, client.FromTimestamp(last))
	}
	for e, err := range m.client.Watch(ctx, client.All(), options...) {
		if err != nil {
			return err
		}
		if e.Kind == client.Resolved {
			continue
		}
		key, before := string(e.Pair.Key), client.Timestamp(0)
		if e.Prev != nil {
			before = e.Prev.Version
		}
		if e.Pair.Version < last || before != m.versions[key] {
			return fmt.Errorf("after %d, %s changes from %d to %d; it was last seen at %d", last, key, before, e.Pair.Version, m.versions[key])
		}
		m.versions[key], last = e.Pair.Version, e.Pair.Version
		if m.changes++; key == lastKey {
			break
		}
	}
	return nil
}

// compare wants the mirror to be equal to the keyspace.
func (m *mirror) compare() {
	if _, err := m.client.Put(m.t.Context(), []byte(lastKey), nil); err != nil {
		m.t.Fatal(err)
	}
	select {
	case err := <-m.ended:
		if err != nil {
			m.t.Fatalf("the watch: %v", err)
		}
	case <-time.After(cluster.Patience):
		m.t.Fatal("the watch has not told the last write")
	}
	if stored, _ := m.scan(); !maps.Equal(stored, m.versions) {
		m.t.Errorf("the %d keys of the watch differ from the %d that are stored", len(m.versions), len(stored))
	}
	m.t.Logf("the watch has told %d changes of %d keys", m.changes, len(m.versions))
}
