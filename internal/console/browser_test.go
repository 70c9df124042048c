package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

// TestHistoryPages pages through a history whose oldest version precedes the GC threshold and begins
// a page, and then continues after the keyspace was replaced.
func TestHistoryPages(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cluster := kvtest.NewServer(t)
	db := cluster.Client().In("k")
	check(db.Admin().CreateKeyspace(ctx, "k", client.ByRange()))
	put := func(key string) kv.Timestamp {
		done, err := db.Put(ctx, []byte(key), []byte("v"))
		check(err)
		return done.Timestamp
	}
	oldest := put("a")
	put("garbage")
	put("garbage")
	cluster.Advance(3 * time.Hour)
	for err := error(nil); !errors.Is(err, client.ErrTooOld); time.Sleep(50 * time.Millisecond) {
		put("garbage")
		_, err = db.Get(ctx, []byte("a"), client.WithBound(client.At(oldest)))
	}
	for range versionsPerPage {
		put("a")
	}
	c := New(&fakeNode{}, Options{DataAccess: DataAll})
	c.SetRouter(db.Admin().Router())
	page := func(query string) (h keyHistory, trouble string) {
		w := httptest.NewRecorder()
		c.routes.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/console/history.json?keyspace=k&key=a"+query, nil))
		var r troubleReport
		check(errors.Join(json.Unmarshal(w.Body.Bytes(), &h), json.Unmarshal(w.Body.Bytes(), &r)))
		return h, r.Trouble
	}
	first, _ := page("")
	next := fmt.Sprintf("&id=%d&after=%s", first.KeyspaceID, first.Next)
	upTo := func(at kv.Timestamp) string { return fmt.Sprintf("&after=%x", fmt.Sprint(uint64(at))) }
	for query, want := range map[string]int{next: 1, upTo(oldest): 1, upTo(oldest - 1): 0} {
		if h, trouble := page(query); trouble != "" || h.Next != "" || len(h.Versions) != want || want == 1 && h.Versions[0].Version != uint64(oldest) {
			t.Errorf("%s: %+v, %s", query, h, trouble)
		}
	}
	other := cluster.Client().Admin()
	check(errors.Join(other.DropKeyspace(ctx, "k"), other.CreateKeyspace(ctx, "k", client.ByRange())))
	if h, trouble := page(next); !strings.Contains(trouble, "dropped") {
		t.Errorf("a page of the dropped keyspace: %+v, %s", h, trouble)
	}
	if _, trouble := page(""); trouble != "" {
		t.Errorf("a new search: %s", trouble)
	}
}

// pagesByStart answers each range with the page for its first user key.
type pagesByStart map[string]kv.Result

func (p pagesByStart) Revisioned(_ context.Context, k kv.Keyspace, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	return &kv.Response{Revisioned: &kv.RevisedAnswer{Result: p[string(k.UserKey(q.Range.Key))]}}, nil
}

func TestListingContinuesAfterEmptyPages(t *testing.T) {
	k := kv.Keyspace{ID: 7, Scheme: kv.SchemeRevisioned}
	key := func(s string) kv.Key { return k.FullKey([]byte(s)) }
	pages := pagesByStart{
		"": {Rows: []kv.KeyValue{{Key: key("a")}}}, "a\x00": {Resume: key("f")}, "f": {Resume: key("m")},
		"m": {Rows: []kv.KeyValue{{Key: key("x")}}}, "x\x00": {Resume: key("z")},
	}
	got := ""
	for e, err := range (revisionedKeyspace{pages, k}).list(t.Context(), nil, nil) {
		if err != nil {
			t.Fatal(err)
		}
		got += string(e.Key)
	}
	if got != "ax" {
		t.Errorf("listed %q, want a and x", got)
	}
}
