package health

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestFiveReplicas kills two nodes that the keyspace default needs. The keyspaces with five replicas
// must go on serving, with TTLs, locks and changes of users.
func TestFiveReplicas(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*cluster.Patience)
	defer cancel()
	c := cluster.Start(t, 5)
	db := c.Client(t)
	write := func(keyspace string, keys int, opts ...client.WriteOption) {
		t.Helper()
		_, err := db.In(keyspace).Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range keys {
				tx.Put(fmt.Append(nil, "k", i), []byte("v"), opts...)
			}
			return nil
		})
		check(t, err)
	}
	survives := func(name string, replicas, failures int) {
		t.Helper()
		awaitCLI(t, c, "status", fmt.Sprintf(`"name":%q,"replicas":%d,"survives_failures":%d`, name, replicas, failures))
	}
	c.MustCLI(t, "keyspace", "create", "shop", "--retention", "2h")
	write("shop", 1, client.WithTTL(time.Hour)) // creates the expiry index with three replicas
	survives("shop", 3, 1)
	c.MustCLI(t, "keyspace", "set", "shop", "--replicas", "5")
	check(t, db.Admin().CreateKeyspace(ctx, "new", client.ByHash(2), client.WithReplicas(5)))
	check(t, matches(c.MustCLI(t, "-o", "jsonl", "keyspace", "list"), `"name":"shop".*"retention":"2h","replicas":5`))
	backup := filepath.Join(t.TempDir(), "backup")
	c.MustCLI(t, "--keyspace", "shop", "backup", backup)
	c.MustCLI(t, "--keyspace", "shop", "restore", backup, "--as", "copy")
	for _, name := range []string{"shop", "new", "copy"} {
		survives(name, 5, 2)
	}
	awaitPage(t, c, "/console/overview.json", `"name":"shop"[^}]*"replicas":5,"failures":2`)

	// These keys cannot be deleted during the outage, which must not keep others from expiring.
	write("default", 64, client.WithTTL(2*time.Second))
	_, voters := partitionOf(t, c, "default")
	status, err := c.Status(t)
	check(t, err)
	first := max(slices.IndexFunc(voters, func(n *cluster.Node) bool { return n.ID == status.CoreLeader }), 0)
	voters[first].Kill(t)
	voters[(first+1)%len(voters)].Kill(t)
	check(t, db.Admin().SetReplicas(ctx, "new", 3)) // the core has not noticed the failures yet

	write("shop", 64, client.WithTTL(2*time.Second))
	write("shop", 32)
	c.MustCLI(t, "--timeout", "60s", "lock", "nightly", "--", "true")
	c.MustCLI(t, "--timeout", "60s", "user", "add", "app")
	survives("shop", 5, 0)
	c.Eventually(t, "the expiry of half of the keys", func() error {
		time.Sleep(200 * time.Millisecond)
		return matches(c.CLI(t, "--keyspace", "shop", "-o", "raw", "scan").Stdout, `^(k\d+\tv\n){32}$`)
	})
	write("new", 8)

	c.Restart(t)
	survives("shop", 5, 2)
	survives("new", 3, 1)
	c.Check(t)
}
