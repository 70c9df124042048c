package console

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// figure returns an expression for one of the figures at the top of the page.
func figure(title string) string {
	return fmt.Sprintf(`$$(".figures div").find(e => e.firstChild.innerText == %q).lastChild.innerText.replace(/\s+/g, " ")`, title)
}

// TestNodesDieUnderLoad kills one node of three, and then another.
func TestNodesDieUnderLoad(t *testing.T) {
	t.Parallel()
	b := openBrowser(t)
	c := cluster.Start(t, 3, "--console-data", "local")
	c.WaitHealthy(t)
	c.MustCLI(t, "lock", "nightly", "--", "true")
	keepWriting(t, c)
	b.visit("http://" + c.Nodes[0].Admin + "/#keys?keyspace=default")
	b.await(`parseFloat(`+figure("Writes/s")+`) > 1`, "true")

	c.Nodes[2].Kill(t)
	awaitAdvice(b, c, fmt.Sprintf("start node %d, or if", c.Nodes[2].ID))
	b.await(`$("#health").innerText.includes("healthy voters")`, "false")
	b.awaitText(".figures", "from 2 of 3 nodes")
	b.await(`$("#nodes tbody tr").innerText.match(/–/g).length`, "8") // all figures of the dead node
	b.eval("scrollTo(0, 0)")
	b.screenshot("one-dead")

	c.Nodes[1].Kill(t)
	awaitAdvice(b, c, "or repair the network")
	b.await(figure("Writes/s"), "0 from 1 of 3 nodes")
	b.await(figure("Keys")+`.startsWith("–")`, "true")
	b.search("default", "k")
	for _, part := range []string{"#locks", "#groups", "#leases", "#listing", "#history"} {
		b.awaitText(part, "Unknown: the cluster cannot serve this data now.")
	}
	b.await(figure("Writes/s"), "0 from 1 of 3 nodes") // although writes have failed meanwhile
	b.eval("scrollTo(0, 0)")
	b.screenshot("two-dead")

	c.Nodes[0].Kill(t)
	b.awaitText("#verdict", "Unknown")
	b.await(`$("#health .content").innerText`, "")
}

// awaitAdvice waits until the page has the same advice as kvcli status, and that contains want.
func awaitAdvice(b *browser, c *cluster.Cluster, want string) {
	b.t.Helper()
	b.awaitText(".advice", want)
	c.Eventually(b.t, "the advice of kvcli status", func() error {
		var status cluster.Status
		out := c.CLI(b.t, "status") // it fails during an outage, but prints the status
		err := json.Unmarshal([]byte(out.Stdout), &status)
		printed, shown := strings.Join(status.Advice, "\n"), b.eval(`$$(".advice li").map(e => e.innerText).join("\n")`)
		if err != nil || printed != shown || !strings.Contains(shown, want) {
			return fmt.Errorf("the page has %q, but %v", shown, out)
		}
		return nil
	})
}

// keepWriting attempts writes until the test ends.
func keepWriting(t *testing.T, c *cluster.Cluster) {
	db := c.Client(t)
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	writer.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(20 * time.Millisecond) {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			_, _ = db.Put(ctx, []byte("k"), nil) // the failures matter too
			cancel()
		}
	})
}
