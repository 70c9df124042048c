package host

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestLanesApplyConcurrently writes small and large values to the partitions of several loops
// at once, while other replicas are created. Every write must be readable as soon as it is acknowledged.
// It covers rule S16.
func TestLanesApplyConcurrently(t *testing.T) {
	const partitions, writes = 6, 40
	c := newClusterOf(t, 3)
	c.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "h", Scheme: kv.SchemeHash, Partitions: partitions}})
	top := c.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: "h"}}).Topology
	var writers sync.WaitGroup
	for b, p := range top.Partitions {
		writers.Go(func() {
			id, key := p.Descriptor.Partition, kv.MakeHashKey(top.Keyspaces[0].ID, uint16(b), []byte("key"))
			for i := range writes {
				value := fmt.Sprint("value", i)
				if i == writes/2 && b < 3 {
					value = strings.Repeat("v", largeApplyBytes)
				}
				c.put(id, key, value)
				if r := c.do(get(id, key)); len(r.Rows) != 1 || string(r.Rows[0].Value) != value {
					t.Errorf("partition %d does not return write %d", id, i)
				}
			}
		})
	}
	for i := range 3 {
		c.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: fmt.Sprint("other", i), Scheme: kv.SchemeHash, Partitions: 3}})
	}
	writers.Wait()
}
