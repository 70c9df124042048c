package console

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// This file serves stored data: keys, values, leases, locks and groups. The node reads it with its
// own rights, so a viewer must be someone who may read everything anyway.

// DataAccess selects which viewers may see stored data, of those who may open the console.
type DataAccess string

// The values of DataAccess. The zero value means DataOff.
const (
	// DataAdmins admits only admins who have logged in over HTTPS. A viewer over plain HTTP might
	// reach only the admin port, which is often opened to a monitoring network. Even a loopback
	// address proves nothing, because it may be that of a proxy or a tunnel.
	DataAdmins DataAccess = "admins"
	// DataLocal also admits viewers over plain HTTP who seem to be on the node's machine.
	DataLocal DataAccess = "local"
	DataAll   DataAccess = "all"
	DataOff   DataAccess = "off"
)

const (
	// dataTimeout limits a read, and is below the timeout of the page.
	dataTimeout = 4 * time.Second
	// dataReadsMax limits the concurrent reads of the key browser, each of which may hold a page of
	// large values.
	dataReadsMax = 2
)

// proxyHeaders mark a request that a local proxy has forwarded from elsewhere.
var proxyHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-Ip", "Via"}

// whyHidden returns the reason why an admitted request may not see stored data, or "".
func (c *Console) whyHidden(r *http.Request) string {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address is not a loopback address
	proxied := slices.ContainsFunc(proxyHeaders, func(name string) bool { return r.Header.Get(name) != "" })
	switch access := c.options.DataAccess; {
	case access != DataAdmins && access != DataLocal && access != DataAll:
		return "This node does not show stored data, because it runs with --console-data off."
	case access == DataAdmins && r.TLS == nil:
		return "Stored data is shown only after a login over HTTPS. To show it to viewers on the node's own machine too, start the node with --console-data local."
	case access == DataLocal && r.TLS == nil && (proxied || !from.Addr().Unmap().IsLoopback()):
		return "Without a login over HTTPS, stored data is shown only on the node's own machine. To show it to everyone who can open this page, start the node with --console-data all."
	}
	return ""
}

// troubleReport takes the place of data that cannot be shown. The rest of the page still works, so
// it is not an HTTP error.
type troubleReport struct {
	Trouble string `json:"trouble"`
}

// dataHandler serves the result of read to viewers who may see stored data.
func (c *Console) dataHandler(read func(context.Context, *http.Request, *router.Router) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if why := c.whyHidden(r); why != "" {
			writeJSON(w, troubleReport{why})
			return
		}
		rt := c.router.Load()
		if rt == nil {
			writeJSON(w, troubleReport{"This node has not started yet."})
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), dataTimeout)
		defer cancel()
		result, err := read(ctx, r, rt)
		if m := c.options.Meter; m != nil && m.AuditReads {
			c.viewer(r).Record("console", fmt.Sprintf("%.1024q", r.URL.RequestURI()), kv.AsError(err))
		}
		if err != nil {
			result = troubleReport{describeFailure(kv.AsError(err))}
		}
		writeJSON(w, result)
	}
}

// describeFailure returns a sentence about a read that failed. The error of an outage names only the
// last address that was tried, whereas the page's status has the cause and the remedy.
func describeFailure(err *kv.Error) string {
	switch err.Kind {
	case kv.Unavailable, kv.Timeout, kv.NotLeader, kv.Ambiguous, kv.Canceled:
		return "Unknown: the cluster cannot serve this data now. See its status at the top of the page."
	}
	return err.Message
}

// SetRouter gives the console access to stored data through its node's router, once the node has
// started.
func (c *Console) SetRouter(r *router.Router) { c.router.Store(r) }

func (c *Console) readCoordination(_ context.Context, _ *http.Request, r *router.Router) (any, error) {
	return c.coordination(r), nil
}

// browse returns a handler for one of the key browser's queries, whose parameter key is in kvcli's
// notation and is decoded by parse. The optional parameters after and id come from an earlier page.
func (c *Console) browse(
	parse func(word string) ([]byte, error),
	read func(b *keyBrowser, ctx context.Context, key, after []byte) (any, error),
) http.HandlerFunc {
	return c.dataHandler(func(ctx context.Context, r *http.Request, rt *router.Router) (any, error) {
		q := r.URL.Query()
		key, err := parse(q.Get("key"))
		if err != nil {
			return nil, err
		}
		after, err := hex.DecodeString(q.Get("after"))
		if err != nil {
			return nil, kv.Errorf(kv.Invalid, "the position of this page is malformed: go to the first page")
		}
		select {
		case c.dataReads <- struct{}{}:
			defer func() { <-c.dataReads }()
		case <-ctx.Done():
			return nil, kv.Errorf(kv.Limit, "the key browser is busy; try again")
		}
		soon, cancel := context.WithTimeout(ctx, dataTimeout/4)
		defer cancel()
		_ = rt.Refresh(soon, q.Get("keyspace")) // a stale ID only makes the read fail
		keyspace, failed := rt.Keyspace(ctx, q.Get("keyspace"))
		if failed != nil {
			return nil, failed
		}
		if shown := q.Get("id"); shown != "" && shown != strconv.FormatUint(uint64(keyspace.ID), 10) {
			return nil, kv.Errorf(kv.NotFound, "keyspace %q was dropped and created again: search again to browse the new one", keyspace.Name)
		}
		db := client.Internal.Delegate(rt).In(keyspace.Name).Pinned(keyspace.ID)
		b := &keyBrowser{id: keyspace.ID, keyspace: ordinaryKeyspace{db}}
		if keyspace.Scheme == kv.SchemeRevisioned {
			b.keyspace = revisionedKeyspace{rt, keyspace}
		}
		return read(b, ctx, key, after)
	})
}
