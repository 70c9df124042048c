package cli

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestBenchLeavesOtherDataAlone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 1)
	c.MustCLI(t, "keyspace", "create", "hashed", "--scheme", "hash", "--partitions", "3")
	for _, keyspace := range []string{"default", "hashed"} {
		cli := func(line string) cluster.Result {
			return c.CLI(t, strings.Fields("--keyspace "+keyspace+" "+line)...)
		}
		must := func(line string) string {
			t.Helper()
			return c.MustCLI(t, strings.Fields("--keyspace "+keyspace+" "+line)...)
		}
		const run = "bench run --workers 2 --operations 40 --workload "
		neighbours := []string{"user:1", "users/1", "account", "account1", "account00150", "list/1", "order-entry", "orders/1"}
		for _, key := range neighbours {
			must("put " + key + " mine")
		}
		hashed := func(n uint64) string { return string(ycsb.AppendKey(nil, n, ycsb.Hashed)) }
		for _, x := range []struct{ workload, key string }{
			{"bank", "account00001"},
			{"put --keys 50", "user000000000049"},
			{"put --keys 50 --skip-load", "user000000000049"},
			{"get --keys 50", "user000000000000"},
			{"tx --keys 50", "user000000000030"},
			{"tx --keys 50 --skip-load", "user000000000030"},
			{"ycsb-a --keys 50", hashed(7)},
			{"ycsb-d --keys 50", hashed(50)}, // the first insert
			{"ycsb-d --keys 50 --ordered", "user000000000050"},
			{"ycsb-e --keys 50", "user42"}, // scans would read it
			{"get --keys 50 --mix read=1,insert=1 --skip-load", "user000000000051"},
			{"order-entry --scale 0.001", "order-entry/0001/warehouse_ytd"},
			{"order-entry --scale 0.001 --skip-load", "order-entry/mine"},
		} {
			must("put " + x.key + " 1000") // the initial balance of an account
			before := must("export")
			if r := cli(run + x.workload); r.Code != 4 || !strings.Contains(r.Stderr, "existing key") || must("export") != before {
				t.Errorf("%s, want exit code 4 and no change because of %s", r, x.key)
			}
			must("del " + x.key)
			must(run + strings.TrimSuffix(x.workload, " --skip-load")) // now on the data of all runs before
		}
		for _, workload := range []string{"bank --accounts 120", "bank --accounts 2", "bank", "bank --skip-load", "list-append", "order-entry --scale 0.001 --skip-load"} {
			must(run + workload)
		}
		must("add order-entry/0001/warehouse_ytd 1")
		for flags, code := range map[string]int{"--scale 0.001 --skip-load": 1, "--scale 0.5 --skip-load": 2, "--scale 2": 2, "--warehouses 0": 2} {
			if r := cli(run + "order-entry " + flags); r.Code != code || code == 1 && !strings.Contains(r.Stderr, "condition 1:") {
				t.Errorf("%s, want exit code %d", r, code)
			}
		}
		must("add account00002 1000000")
		if r := cli(run + "bank"); r.Code != 4 {
			t.Errorf("%s, want exit code 4 after a balance was changed", r)
		}
		for _, key := range neighbours {
			if got := must("get -o raw " + key); got != "mine\n" {
				t.Errorf("%s holds %q", key, got)
			}
		}
	}
}
