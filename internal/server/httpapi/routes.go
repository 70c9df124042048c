package httpapi

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/kvd-db/kvd/proto/apipb"
)

// route maps an HTTP method and a path to a method of the API. A segment in braces sets the field
// of that name. {key} takes the rest of the path, including slashes.
type route struct{ method, path, call string }

const keyPath = "/v1/{keyspace}/keys/{key}"

// routes lists all endpoints. The names of users' keyspaces cannot start with an underscore, so the
// first routes hide none of them.
var routes = []route{
	{http.MethodGet, "/v1/_nodes", apipb.Cluster_Nodes_FullMethodName},
	{http.MethodGet, "/v1/_keyspaces", apipb.Keyspaces_ListKeyspaces_FullMethodName},
	{http.MethodPost, "/v1/_keyspaces", apipb.Keyspaces_CreateKeyspace_FullMethodName},
	{http.MethodPost, "/v1/_outcome", apipb.Keys_Outcome_FullMethodName},

	{http.MethodPost, "/v1/_leases", apipb.Leases_GrantLease_FullMethodName},
	{http.MethodGet, "/v1/_leases", apipb.Leases_ListLeases_FullMethodName},
	{http.MethodGet, "/v1/_leases/{id}", apipb.Leases_GetLease_FullMethodName},
	{http.MethodDelete, "/v1/_leases/{id}", apipb.Leases_RevokeLease_FullMethodName},
	{http.MethodPost, "/v1/_leases/{id}/renew", apipb.Leases_RenewLease_FullMethodName},

	{http.MethodPost, "/v1/_locks/{name}", apipb.Locks_Lock_FullMethodName},
	{http.MethodDelete, "/v1/_locks/{name}", apipb.Locks_Unlock_FullMethodName},
	{http.MethodGet, "/v1/_locks/{name}", apipb.Locks_GetLock_FullMethodName},

	{http.MethodGet, "/v1/_groups/{group}/members", apipb.Groups_Members_FullMethodName},
	{http.MethodPost, "/v1/_groups/{group}/members/{name}", apipb.Groups_Join_FullMethodName},
	{http.MethodPut, "/v1/_groups/{group}/members/{name}", apipb.Groups_UpdateMember_FullMethodName},
	{http.MethodPost, "/v1/_groups/{group}/candidates/{name}", apipb.Groups_Elect_FullMethodName},
	{http.MethodDelete, "/v1/_groups/{group}/candidates/{name}", apipb.Groups_Resign_FullMethodName},
	{http.MethodGet, "/v1/_groups/{group}/leader", apipb.Groups_Leader_FullMethodName},
	{http.MethodGet, "/v1/_groups/{group}/watch/members", apipb.Groups_WatchMembers_FullMethodName},
	{http.MethodGet, "/v1/_groups/{group}/watch/leader", apipb.Groups_WatchLeader_FullMethodName},

	{http.MethodGet, keyPath, apipb.Keys_Get_FullMethodName},
	{http.MethodHead, keyPath, apipb.Keys_Get_FullMethodName},
	{http.MethodPut, keyPath, apipb.Keys_Put_FullMethodName},
	{http.MethodDelete, keyPath, apipb.Keys_Delete_FullMethodName},
	{http.MethodGet, "/v1/{keyspace}/keys", apipb.Keys_Scan_FullMethodName},
	{http.MethodDelete, "/v1/{keyspace}/keys", apipb.Keys_DeleteRange_FullMethodName},
	{http.MethodPost, "/v1/{keyspace}/scan", apipb.Keys_Scan_FullMethodName},
	{http.MethodGet, "/v1/{keyspace}/count", apipb.Keys_Count_FullMethodName},
	{http.MethodGet, "/v1/{keyspace}/size", apipb.Ranges_EstimateSize_FullMethodName},
	{http.MethodPost, "/v1/{keyspace}/delete-batch", apipb.Ranges_DeleteBatch_FullMethodName},
	{http.MethodGet, "/v1/{keyspace}/list", apipb.Keys_List_FullMethodName},
	{http.MethodGet, "/v1/{keyspace}/history/{key}", apipb.Keys_History_FullMethodName},
	{http.MethodPost, "/v1/{keyspace}/counters/{key}", apipb.Keys_Add_FullMethodName},
	{http.MethodPost, "/v1/{keyspace}/add-if/{key}", apipb.Counters_AddIf_FullMethodName},
	{http.MethodGet, "/v1/{keyspace}/ttl/{key}", apipb.Keys_GetTTL_FullMethodName},
	{http.MethodPut, "/v1/{keyspace}/ttl/{key}", apipb.Keys_RenewTTL_FullMethodName},
	{http.MethodPost, "/v1/{keyspace}/read", apipb.Keys_Read_FullMethodName},
	{http.MethodPost, "/v1/{keyspace}/commit", apipb.Keys_Commit_FullMethodName},
	{http.MethodGet, "/v1/{keyspace}/watch", apipb.Keys_Watch_FullMethodName},
	{http.MethodPost, "/v1/{keyspace}/watch", apipb.Keys_Watch_FullMethodName},
}

// parameter is a field of a request that is set by the path or the query.
type parameter struct{ name, value string }

// isPlaceholder reports whether a parameter of the path gives way to a field of the same name. Proxies
// decode and clean paths, which would turn "a//b" into another key, but leave queries and bodies alone.
func (p parameter) isPlaceholder() bool {
	return p.value == "-" && (p.name == "key" || p.name == "name" || p.name == "group")
}

// match returns the parameters in an escaped path, or false if the path is not the route's. Unlike
// http.ServeMux, it does not clean the path, because "a//b" and "a/../b" are keys like any other.
func (r *route) match(path string) (found []parameter, ok bool) {
	for pattern, more := r.path, true; more; {
		var want, got string
		var pathHasMore bool
		want, pattern, more = strings.Cut(pattern, "/")
		if want == "{key}" {
			got = path
		} else {
			got, path, pathHasMore = strings.Cut(path, "/")
			if pathHasMore != more {
				return nil, false
			}
		}
		name, isParameter := strings.CutPrefix(want, "{")
		if !isParameter {
			if got != want {
				return nil, false
			}
			continue
		}
		value, err := url.PathUnescape(got)
		if err != nil || value == "" && want != "{key}" {
			return nil, false
		}
		found = append(found, parameter{strings.TrimSuffix(name, "}"), value})
	}
	return found, true
}

// methodOf returns the method that selects a request's route. A POST with ?method=GET or
// ?method=DELETE stands for that method, whose own body a proxy may drop. Unlike a header, the
// parameter cannot be ignored by an older node.
func methodOf(r *http.Request) string {
	if r.Method == http.MethodPost && strings.Contains(r.URL.RawQuery, "method=") {
		if m := r.URL.Query()["method"]; len(m) == 1 && (m[0] == http.MethodGet || m[0] == http.MethodDelete) {
			return m[0]
		}
	}
	return r.Method
}

// findRoute returns the route of a request. If there is none, allowed lists the methods that its
// path has.
func findRoute(r *http.Request) (_ *route, found []parameter, allowed []string) {
	path := r.URL.RawPath // set only if the path was not sent in its default encoding
	if path == "" {
		path = r.URL.EscapedPath()
	}
	method := methodOf(r)
	for i := range routes {
		found, ok := routes[i].match(path)
		switch {
		case ok && routes[i].method == method:
			return &routes[i], found, nil
		case ok:
			allowed = append(allowed, routes[i].method)
		}
	}
	return nil, nil, allowed
}
