package cli

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestKvcliAtTheEtcdPort(t *testing.T) {
	t.Parallel()
	port := cluster.FreeAddresses(t, 1)[0]
	c := cluster.Start(t, 1, "--etcd-listen", port)
	for _, command := range []string{"get k", "status"} {
		if r := c.CLI(t, append(strings.Fields(command), "--target", port, "--timeout", "1m")...); r.Code != 2 || !strings.Contains(r.String(), port+" is an etcd port") {
			t.Errorf("%s: %s", command, r)
		}
	}
	c.MustCLI(t, "put", "k", "v", "--target", port+","+c.Target())
}
