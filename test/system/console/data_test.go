package console

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// checkCoordination holds a lock and a leadership and watches a prefix, until the page shows them.
func checkCoordination(t *testing.T, b *browser, db *client.Client) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	defer func() { cancel(); <-done }()
	go func() {
		defer close(done)
		for range db.In("people").Watch(ctx, client.Prefix([]byte("<u>/"))) {
		}
	}()
	g := db.Group("a/<u>")
	lock := must(g.Lock(ctx, cluster.Patience))
	member := must(g.Join(ctx, client.Member{Name: "first"}, cluster.Patience))
	must(g.Join(ctx, client.Member{Name: "second"}, cluster.Patience))
	leader := must(g.Elect(ctx, member))
	b.awaitText("#locks", `"a/<u>" user`, fmt.Sprintf("PID %d lease %x none %d", os.Getpid(), uint64(lock.Lease().ID()), lock.Token))
	b.awaitText("#groups", fmt.Sprintf(`"a/<u>" first, second first none %d 2`, leader.Token))
	b.awaitText("#leases", `holds lock "a/<u>"`, `leads "a/<u>", member of "a/<u>"`)
	b.awaitText("#watchers", `people prefix "<u>/"`)
}

func checkKeys(t *testing.T, b *browser, db *client.Client) {
	const listed = `$$("#listing .entries .entry").map(e => e.innerText)`
	ctx, key := t.Context(), []byte("dir/"+hotKey)
	must(db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for i := range 51 {
			tx.Put(fmt.Appendf(nil, "dir/sub%02d/key", i), nil)
		}
		return nil
	}))
	for i := range 19 {
		must(db.Put(ctx, key, fmt.Append(nil, "value ", i)))
	}
	must(db.Delete(ctx, key))
	must(db.Put(ctx, key, []byte(hotKey)))
	must(db.Put(ctx, key, []byte("<script>alert(1)</script>\n"+strings.Repeat("é", 5000))))

	b.search("default", "dir/")
	b.await(listed+".length", "50")
	b.click("#listing .entries .entry")
	b.awaitText("#history", "<script>alert(1)</script> éé", "Only the start", hotKeyPrinted, "deleted", "value 18")
	b.click("#history .page")
	b.await(`$$("#history .value").map(e => e.innerText)`, "value 1,value 0")
	b.click("#listing .page")
	b.await(listed, "dir/sub49/,dir/sub50/")

	b.search("_leases", "")
	b.await(listed, "elections/,groups/,locks/")
	b.search("_leases", "groups/a%2F%3Cu%3E/first")
	b.awaitText("#history", "revision")
}

// checkCharts runs while transactions commit.
func checkCharts(b *browser) {
	b.awaitText("#trend", "from 3 nodes", "Throughput", "Errors")
	b.await(`[/writes (?!0\b)\d/, /p50 \d/, /p99 \d/, /largest [\d.]+ MiB/].map(r => r.test($("#charts").innerText.replace(/\s+/g, " ")))`, "true,true,true,true")
	b.await(`$$("#charts path.line1").filter(e => /^M\d+ [\d.]+h0(L\d+ [\d.]+h0|M\d+ [\d.]+h0)*$/.test(e.getAttribute("d"))).length`, "4")
	b.eval(`$("#charts").focus()`)
	b.press("ArrowLeft", 37)
	b.awaitText("#trend h2", "Trends at ")
}
