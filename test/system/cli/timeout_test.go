package cli

import (
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestLongTimeout checks that the commands whose timeout restarts with their progress wait for longer than
// the client's default. The default keyspace has no leader meanwhile.
func TestLongTimeout(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "k", "v")
	c.Nodes[1].Kill(t)
	c.Nodes[2].Kill(t)
	time.Sleep(2 * time.Second) // the leases end
	var commands sync.WaitGroup
	defer commands.Wait()
	for _, command := range [][]string{{"scan"}, {"list"}, {"export"}, {"check"}, {"del", "--prefix", "absent"}} {
		commands.Go(func() {
			if r := c.CLI(t, append([]string{"--timeout", "50s"}, command...)...); r.Code != 0 {
				t.Error(r)
			}
		})
	}
	time.Sleep(kv.RequestTimeoutDefault + 2*time.Second)
	c.Restart(t)
}
