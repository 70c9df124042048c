package console

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

func TestHiddenKeysAndNames(t *testing.T) {
	const key, name = "MARKkey", "MARKname"
	o := overview{
		Health:       health{Sentence: `Degraded: key "MARKkey"`, Advice: []string{`the certificate of user "MARKkey" expires`}, Details: []string{`row 000000024d41524b6b6579 is damaged`}},
		HotKeys:      []hotKeyRow{{Key: key}},
		Slow:         []slowRow{{Key: key, Client: name}},
		Clients:      []clientRow{{User: name}},
		Transactions: transactionList{Rows: []transactionRow{{Locks: []lockRow{{Start: key, End: key}}}}},
		Watchers:     watcherList{Rows: []watcherRow{{watchedKeys: watchedKeys{Start: key, End: key}}}},
		Events:       []eventRow{{Text: `user "MARKname" is granted read on prefix "MARKkey"`}},
		Users:        []userRow{{Name: name, Grants: []grantRow{{Prefix: key}}}},
	}
	m := heatMap{Keyspaces: []heatBlock{{Rows: []heatRow{{Label: key, First: key, Last: key}}}}}
	text := func(v ...any) string {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	before := text(o, m)
	if got := text(o.withoutKeys("why"), m.withoutKeys()); strings.Contains(got, key) || strings.Contains(got, "4d41524b") || !strings.Contains(got, name) {
		t.Errorf("an admin without access to data sees %s", got)
	}
	if got := text(o.withoutKeys("why").withoutNames()); strings.Contains(got, "MARK") {
		t.Errorf("a viewer without a login sees %s", got)
	}
	if text(o, m) != before {
		t.Error("the data that viewers share was modified")
	}
}

func TestFilterDoesNotMatchHiddenKeys(t *testing.T) {
	for access, want := range map[DataAccess]int{DataAll: 1, DataAdmins: 0, DataOff: 0} {
		c := New(&fakeNode{partitions: 3}, Options{DataAccess: access})
		page := request(c, http.MethodGet, "http://localhost/console/overview.json").Body.String()
		if got := overviewOf(t, c, "filter=k0001").Partitions; got.Matching != want || got.Total != 3 || strings.Contains(page, "k0001") != (want == 1) {
			t.Errorf("--console-data %s: %d of %d partitions match in %s", access, got.Matching, got.Total, page)
		}
	}
}
