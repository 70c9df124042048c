package host

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/kv"
)

// A copy of a data directory that starts beside the original ends, and says where the original is.
func TestClonedNodeEnds(t *testing.T) {
	c := newCluster(t, 3)
	listen := c.hosts[0].Address()
	c.stop(0)
	if err := os.CopyFS(filepath.Join(c.dir, "clone"), os.DirFS(filepath.Join(c.dir, "0"))); err != nil {
		t.Fatal(err)
	}
	c.open(0, listen)
	c.start(0)
	eventually(t, "the original is heard", func() (bool, error) {
		if len(c.hosts[0].running.Load().peers.Reached(0)) == 0 {
			return false, errors.New("no link")
		}
		return true, nil
	})
	for _, about := range []struct {
		name    string
		join    []string
		address bool // it knows its former one
	}{{"is to join the original", c.list, true}, {"knows its former address", c.list[1:], true}, {"meets others only", c.list[1:], false}} {
		o := testOptions(filepath.Join(c.dir, "clone"))
		o.Log = hclog.NewNullLogger()
		h, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		h.life.process.Join = about.join
		if !about.address {
			if err := h.dir.Update(func(s *lifecycle.Store) { s.Address = "" }); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		err = h.Start(ctx)
		if err == nil {
			select {
			case <-h.Failed():
				err = h.Failure()
			case <-ctx.Done():
			}
		}
		cancel()
		if kv.KindOf(err) != kv.Denied || !strings.Contains(err.Error(), listen) {
			t.Errorf("a copy that %s ended with %v", about.name, err)
		}
		_ = h.Close()
	}
	select {
	case <-c.hosts[0].Failed():
		t.Errorf("the original ended: %v", c.hosts[0].Failure())
	default:
	}
}
