package console

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// The hot key looks like markup, turns the text after it around, and is no UTF-8.
const (
	hotKey        = "<img src=x onerror=alert(1)>\u202e\xff"
	hotKeyPrinted = `"<img src=x onerror=alert(1)>\xe2\x80\xae\xff"`
)

func TestPage(t *testing.T) {
	t.Parallel()
	b := openBrowser(t)
	c := cluster.Start(t, 3, "--console-data", "local", "--slow-request", "1us", "--locality", "zone=<u>a</u>\u202e")
	db := fill(t, c)
	address := "http://" + c.Nodes[1].Admin + "/"
	if !strings.Contains(c.Nodes[1].Log(), address) {
		t.Errorf("the node has not told %s", address)
	}
	b.visit(address)
	b.awaitText("#map", "locks/nightly") // before other writes can push it out of the sample
	stop := keepLocking(t, db)
	b.awaitText("#transactions", `write people "<script>`)
	b.awaitText("#slow", "transaction", "on node") // once the load stops, the page's own reads displace these
	b.awaitText("#hot", `people "<script>`, "default account/")
	checkCoordination(t, b, db)
	checkKeys(t, b, db)
	checkCharts(b)
	checkNavigation(b)
	checkNarrowAndDark(b)
	stop()
	checkSections(b, c)
	checkHeatMap(b)
	checkRefresh(b, c)

	c.Nodes[2].Pause(t)
	b.awaitText("#verdict", fmt.Sprintf("node %d does not respond", c.Nodes[2].ID))
	b.awaitText("#nodes .badge.bad", "no response")
	b.awaitText("#trend .note", fmt.Sprintf("lack the data of node %d", c.Nodes[2].ID))
	b.screenshot("degraded")
	c.Nodes[1].Kill(t)
	b.awaitText("#notice", "does not respond. This data is", "old, from")
	b.awaitText("#verdict", "Unknown")
	b.awaitText("#keyspaces", "people")
}

// fill gives each section something to show.
func fill(t *testing.T, c *cluster.Cluster) *client.Client {
	c.MustCLI(t, "keyspace", "create", "people", "--scheme", "hash", "--partitions", "12")
	c.MustCLI(t, "keyspace", "create", "pods", "--scheme", "range")
	c.MustCLI(t, "lock", "nightly", "--", "true") // it writes to a revisioned keyspace
	c.MustCLI(t, "split", "m<u>"+strings.Repeat("long", 100))
	c.MustCLI(t, "user", "add", "reader")
	c.MustCLI(t, "user", "grant", "reader", "read", "default", "<u>/")
	db := c.Client(t)
	for i := range 200 {
		_, _ = db.Get(t.Context(), []byte(hotKey)) // neither is found
		_, _ = db.Get(t.Context(), fmt.Appendf(nil, "cold/%02d", i%100))
	}
	return db
}

// keepLocking commits transactions over two partitions until it is stopped.
func keepLocking(t *testing.T, db *client.Client) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	for i := range 4 {
		group.Go(func() {
			for ctx.Err() == nil {
				_, _ = db.Update(ctx, func(_ context.Context, tx *client.Tx) error { // only its locks matter
					tx.Put(fmt.Append(nil, "account/", i), nil)
					tx.In("people").Put(fmt.Append(nil, "<script>", i), nil)
					return nil
				})
			}
		})
	}
	t.Cleanup(group.Wait)
	return cancel
}

func checkSections(b *browser, c *cluster.Cluster) {
	b.awaitText("#verdict", "Healthy")
	b.awaitText("#nodes", c.Nodes[0].Address, c.Nodes[1].Address, c.Nodes[2].Address, "leads the core", `zone=<u>a</u>\u202e`)
	b.awaitText("#keyspaces", "default range 2 3 1 node failure", "people hash 12", "internal")
	b.await(`$("#keyspaces").innerText.includes("_leases")`, "false")
	b.click("#keyspaces .fold")
	b.awaitText("#keyspaces", "_leases revisioned 1")
	b.click("#keyspaces .fold")
	b.click("#partitions .fold")
	b.awaitText("#partitions", "the core", "people bucket 11", `default start to "m<u>long`, "initial placement")
	// Moves of leaders can push the split behind the fold at any time.
	b.await(`$$("#events .fold").filter(e => e.innerText == "Show more").forEach(e => e.click()), $("#events").innerText.includes("was split off")`, "true")
	b.awaitText("#users", `reader read default prefix "<u>/"`, "without TLS")
	b.await(`$$("main :is(img, script, u)").length`, "0")
	b.await(`performance.getEntriesByType("resource").filter(r => !r.name.startsWith(location.origin) || r.responseStatus >= 400).map(r => r.name)`, "")
}

func checkHeatMap(b *browser) {
	b.click("[value=writes]")
	b.awaitText("#map", "account/", `"<script>`)
	b.click("[value=reads]")
	b.awaitText("#map h3", "default hot key "+hotKeyPrinted)
	b.await(`$$(".row:has(.level7, .level8) .label").map(e => e.innerText)`, hotKeyPrinted)
	b.eval(`$("#heat select").value = "default"`)
	b.click(`[value="1h"]`)
	b.awaitText("#heat", "sampled", "Requests/s", "Each column covers 1 min", "cold/")
	b.eval(`$("#heat select").focus()`)
	b.press("Tab", 9)
	b.press("ArrowLeft", 37)
	b.awaitText("#readout", "in default "+hotKeyPrinted)
	b.screenshot("wide")
}

// checkNavigation wants all links in view in a window of 1,300 pixels, with either label of the button
// beside them.
func checkNavigation(b *browser) {
	b.t.Helper()
	b.emulate(1300, "light")
	for _, label := range []string{"Resume", "Pause"} {
		b.click("#pause")
		b.awaitText("#pause", label)
		hidden := b.eval(`$("nav").scrollWidth - $("nav").clientWidth`)
		if hidden != "0" {
			b.t.Errorf("beside %q, the navigation is %s pixels too wide", label, hidden)
		}
	}
	b.screenshot("navigation")
}

// lowContrast lists the texts whose contrast is below what WCAG 2 asks at level AA.
const lowContrast = `$$("body *").filter(e => {
	const luminance = color => color.match(/[\d.]+/g).map(c => c / 255).map(c => c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4)
		.reduce((sum, c, i) => sum + c * [0.2126, 0.7152, 0.0722, 0][i], 0.05);
	const behind = e => getComputedStyle(e).backgroundColor.startsWith("rgba") ? behind(e.parentNode) : getComputedStyle(e).backgroundColor;
	const ratio = luminance(getComputedStyle(e).color) / luminance(behind(e));
	return e.innerText && e.checkVisibility() && Math.max(ratio, 1 / ratio) < 4.5;
}).map(e => e.innerText)`

func checkNarrowAndDark(b *browser) {
	const isDark = `getComputedStyle(document.body).backgroundColor.match(/\d+/)[0] < 64`
	b.awaitText("#map", "people")
	for _, width := range []int{360, 1000} {
		b.emulate(width, "dark")
		b.await("document.documentElement.scrollWidth - document.documentElement.clientWidth", "0")
	}
	b.await(isDark, "true")
	b.await(lowContrast, "")
	b.emulate(1280, "light")
	b.await(isDark, "false")
	b.await(lowContrast, "")
}

// checkRefresh wants the filter, the focus, the selection and the place on the page to outlast a change of what is shown.
func checkRefresh(b *browser, c *cluster.Cluster) {
	b.eval(`$("[name=filter]").focus()`)
	b.call("Input.insertText", params{"text": "pods"}, nil)
	b.await(`$$("#partitions tbody tr").length`, "1")
	b.eval(`$("#slow .fold").focus(), getSelection().selectAllChildren($("#keyspaces b")), scrollTo(0, 30)`)
	c.MustCLI(b.t, "keyspace", "create", "all-pods", "--scheme", "range")
	b.await(`$$("#partitions tbody tr").length`, "2")
	b.await(`[document.activeElement === $("#slow .fold"), getSelection(), scrollY > 0]`, "true,default,true")
	b.eval("getSelection().empty()")
	b.awaitText("#keyspaces", "all-pods")
}
