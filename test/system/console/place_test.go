package console

import (
	"context"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/tuple"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const (
	firstEntry = `$("#listing .entries .entry").innerText`
	// oddKey has the characters that mean something in a URL.
	oddKey = "odd/a b&c=d#e?f%20+é"
)

func tupleKey(id int) []byte { return tuple.Tuple{"t", "a/b", id}.Pack() }

// TestPlaces moves through the page by its controls, by URLs and by the browser's history.
func TestPlaces(t *testing.T) {
	t.Parallel()
	b := openBrowser(t)
	c := cluster.Start(t, 1, "--console-data", "local")
	c.MustCLI(t, "lock", "nightly", "--", "true") // its internal keyspace is folded away
	db := c.Client(t)
	must(db.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		for i := range 160 {
			tx.Put(fmt.Appendf(nil, "many/%03d", i), nil)
		}
		for i := range 60 {
			tx.Put(tupleKey(i), fmt.Appendf(nil, `{"id":%d,"name":"n"}`, i))
		}
		for key, value := range map[string]string{
			oddKey: "odd", "\x00\xff\x01": "binary", "0x00ff01": "text", "@/etc/hostname": "no file", "-": "no input", "many/": "folder",
		} {
			tx.Put([]byte(key), []byte(value))
		}
		return nil
	}))
	for i := range 45 {
		must(db.Put(t.Context(), []byte("often"), fmt.Append(nil, "value ", i)))
	}
	address := "http://" + c.Nodes[0].Admin + "/"
	checkSectionLinks(b, address)
	checkTypedKeys(b)
	checkPaging(b)
	checkBackAndReload(b)
	checkFormsInURL(b)
}

func (b *browser) search(keyspace, typed string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`$("#keys select").value = %q, $("#keys input").value = %q, $("#keys form").requestSubmit(), $("#keys select").value`, keyspace, typed), keyspace)
}

// load opens a URL in a new document, as the recipient of a link does.
func (b *browser) load(url string) {
	b.t.Helper()
	b.visit("about:blank")
	b.await("location.href", "about:blank")
	b.visit(url)
}

func (b *browser) reload() {
	b.t.Helper()
	b.eval("window.old = true")
	b.call("Page.reload", params{}, nil)
	b.await("window.old", "undefined")
}

// awaitSection waits until all content has arrived, and a section is at the top of the window.
func (b *browser) awaitSection(id string) {
	b.t.Helper()
	b.await(`["#nodes table", "#charts figure", "#map > *", "#locks .content > *"].every(s => document.querySelector(s))`, "true")
	b.await(fmt.Sprintf(`Math.abs($("#%s").getBoundingClientRect().top - 96) < 2`, id), "true")
}

func checkSectionLinks(b *browser, address string) {
	b.load(address + "#locks")
	b.awaitSection("locks")
	b.click(`nav [href="#partitions"]`)
	b.awaitSection("partitions")
	b.eval("history.back()")
	b.awaitSection("locks")
}

func checkTypedKeys(b *browser) {
	for typed, value := range map[string]string{
		"0x00ff01": "binary", ` "\x00\xff\x01" `: "binary", "b64:AP8B": "binary", `"0x00ff01"`: "text", "many/": "folder",
		"@/etc/hostname": "no file", "-": "no input", literal.FormatKey(tupleKey(47)): `{"id":47,"name":"n"}`,
	} {
		b.search("default", typed)
		b.await(`$("#history .value").innerText`, value)
	}
	b.search("default", "0x0g")
	b.awaitText("#history", "pairs of hexadecimal digits")
	b.search("default", `"many/15"…`)
	b.await(firstEntry, "many/150")

	// A slash in a tuple makes no folder, also where a page ends.
	b.search("default", "")
	b.await(`$$("#listing .entries .entry")[49].innerText`, literal.FormatKey(tupleKey(48)))
	b.click("#listing .next")
	b.await(firstEntry, literal.FormatKey(tupleKey(49)))
	b.click("#listing .entries .entry")
	b.awaitText("#history", literal.FormatKey(tupleKey(49)), `{"id":49,`)
	b.screenshot("keys")
}

func checkPaging(b *browser) {
	b.search("default", "many/")
	b.await(firstEntry, "many/")
	b.eval(`$("#listing .next").focus()`)
	b.press("Enter", 13)
	b.await(firstEntry, "many/049")
	b.press("Enter", 13)
	b.await(firstEntry, "many/099")
	b.press("Enter", 13)
	b.await(firstEntry, "many/149")
	b.press("Enter", 13) // there is no fifth page
	b.await(`[document.activeElement.innerText, document.activeElement.ariaDisabled, `+firstEntry+`]`, "Next page,true,many/149")
	b.click("#listing .first")
	b.await(firstEntry, "many/")
	b.eval(`$("#listing .next").click(), $("#listing .next").click()`) // before the second page has arrived
	b.await(firstEntry, "many/099")
	b.reload()
	b.await(firstEntry, "many/099")

	b.search("default", "often")
	b.awaitText("#history", "value 44")
	b.eval(`$("#history .next").focus()`)
	b.press("Enter", 13)
	b.press("Enter", 13)
	b.await(`$("#history .value").innerText`, "value 4")
}

func checkBackAndReload(b *browser) {
	const shown = `[$("#keys select").value, $("#keys input").value, $("#history .value")?.innerText]`
	b.search("default", "od")
	b.await(firstEntry, "odd/")
	b.click("#listing .entries .entry")
	b.await(firstEntry, literal.FormatKey([]byte(oddKey)))
	b.click("#listing .entries .entry")
	b.await(shown, "default,odd/,odd")
	link := b.eval("location.href")
	b.reload()
	b.await(shown, "default,odd/,odd")
	b.awaitSection("keys")
	b.eval("history.back()")
	b.await(shown, "default,odd/,")
	b.eval("history.back()")
	b.await(firstEntry, "odd/")
	b.load(link)
	b.await(shown, "default,odd/,odd")
	b.click(`nav [href^="#locks"]`)
	b.awaitSection("locks")
	b.await(shown, "default,odd/,odd")
}

func checkFormsInURL(b *browser) {
	const chosen = `[$("[name=kind]:checked").value, $("#heat select").value, $("[name=filter]").value, $$("#partitions tbody tr").length]`
	b.eval(`$("#heat select").value = "default"`)
	b.click("[value=writes]")
	b.eval(`$("[name=filter]").focus()`)
	b.call("Input.insertText", params{"text": "core"}, nil)
	b.click("#keyspaces .fold")
	b.reload()
	b.await(chosen, "writes,default,core,1")
	b.awaitText("#keyspaces", "Show fewer")
	b.eval("history.back()")
	b.await(chosen+".slice(0, 3)", "all,,")
	b.awaitText("#keyspaces", "internal")
}
