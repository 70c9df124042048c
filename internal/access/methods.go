package access

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// audience is the class of callers that may call a gRPC method.
type audience uint8

const (
	admins audience = iota // admins and nodes; the default for a method without a rule
	users                  // all authenticated users; Message and Request check the arguments
	nodes
)

type rule struct {
	who     audience
	changes bool // the method changes the cluster, so calls are logged
}

// rules covers the gRPC methods on a node's main port. Service Peer is not listed: all its methods
// are for nodes only.
var rules = map[string]rule{
	"/kvd.v1.KV/Scan":   {who: users},
	"/kvd.v1.KV/Stream": {who: users},

	"/kvd.v1.Admin/Topology":          {who: users},
	"/kvd.v1.Admin/Lifetime":          {who: users},
	"/kvd.v1.Admin/Hold":              {who: users},
	"/kvd.v1.Admin/HotKeys":           {who: users}, // the response has only keys that the caller may read
	"/kvd.v1.Admin/CreateKeyspace":    {who: users, changes: true},
	"/kvd.v1.Admin/DropKeyspace":      {who: admins, changes: true},
	"/kvd.v1.Admin/SetKeyspace":       {who: admins, changes: true},
	"/kvd.v1.Admin/SetReplicas":       {who: admins, changes: true},
	"/kvd.v1.Admin/SetQuota":          {who: admins, changes: true},
	"/kvd.v1.Admin/SetAutoCompaction": {who: admins, changes: true},
	"/kvd.v1.Admin/ChangeEtcdAuth":    {who: admins, changes: true},
	"/kvd.v1.Admin/ChangeUser":        {who: admins, changes: true},
	"/kvd.v1.Admin/Restrict":          {who: admins, changes: true},
	"/kvd.v1.Admin/EndHold":           {who: admins, changes: true},
	"/kvd.v1.Admin/MoveLeader":        {who: admins, changes: true},
	"/kvd.v1.Admin/ChangeReplicas":    {who: admins, changes: true},
	"/kvd.v1.Admin/Split":             {who: admins, changes: true},
	"/kvd.v1.Admin/ReportBackup":      {who: admins}, // not audited: a follower reports every few seconds
	"/kvd.v1.Admin/SetDuty":           {who: admins, changes: true},
	"/kvd.v1.Admin/Policy":            {who: admins},
	"/kvd.v1.Admin/Status":            {who: admins},
	"/kvd.v1.Admin/NodeStatus":        {who: admins},
	"/kvd.v1.Admin/Clients":           {who: admins},
	"/kvd.v1.Admin/Check":             {who: admins},
	"/kvd.v1.Admin/Transactions":      {who: admins},
	"/kvd.v1.Admin/Operators":         {who: admins},
	"/kvd.v1.Admin/Events":            {who: admins},
	"/kvd.v1.Admin/Members":           {who: admins},
	"/kvd.v1.Admin/ChangeMember":      {who: nodes}, // the etcd port audits its caller
	"/kvd.v1.Admin/Join":              {who: nodes},

	"/kvd.console.v1.Console/Activity":  {who: admins},
	"/kvd.console.v1.Console/Samples":   {who: admins},
	"/kvd.console.v1.Charts/Trend":      {who: admins},
	"/kvd.console.v1.Console/CoreState": {who: admins},
}

// consoleServices starts the names of the services through which consoles collect keys of all keyspaces.
const consoleServices = "/kvd.console."

// userServices lists the services whose methods are all open to every authenticated user. Those of
// kvd.api.v1 pass each request that they make through Rights.Request.
var userServices = map[string]bool{
	"/kvd.api.v1.Keys":                          true,
	"/kvd.api.v1.Leases":                        true,
	"/kvd.api.v1.Locks":                         true,
	"/kvd.api.v1.Groups":                        true,
	"/kvd.api.v1.Cluster":                       true,
	"/kvd.api.v1.Counters":                      true,
	"/kvd.api.v1.Ranges":                        true,
	"/kvd.api.v1.Keyspaces":                     true,
	"/grpc.health.v1.Health":                    true,
	"/grpc.reflection.v1.ServerReflection":      true,
	"/grpc.reflection.v1alpha.ServerReflection": true,
}

// ruleOf returns the rule for a method name as the caller sent it. gRPC may serve a name that lacks
// the leading slash.
func ruleOf(method string) (r rule, ok bool) {
	r, ok = rules[method]
	if ok {
		return r, true
	}
	method = path.Join("/", method)
	if path.Dir(method) == "/"+peerpb.Peer_ServiceDesc.ServiceName {
		return rule{who: nodes}, true
	}
	if userServices[path.Dir(method)] {
		return rule{who: users}, true
	}
	r, ok = rules[method]
	return r, ok
}

// Removed returns an error for the former unary calls of the service KV, and nil for other methods.
// Call it before Method, which would tell an ordinary user to become an admin.
func Removed(method string) *kv.Error {
	if _, ok := rules[method]; ok || !strings.HasPrefix(method, "/kvd.v1.KV/") {
		return nil
	}
	return kv.Errorf(kv.Invalid, "kvd.v1.KV has no call %.64q, because release 0.7.0 removed its unary calls: "+
		"use the service kvd.api.v1.Keys of proto/apipb/api.proto", path.Base(method))
}

// ForNodes reports whether only nodes may call a method.
func ForNodes(method string) bool {
	r, _ := ruleOf(method)
	return r.who == nodes
}

// Changes reports whether a method is an administrative change to the cluster.
func Changes(method string) bool { return rules[method].changes }

// Method authorizes a gRPC call by its full method name, before its message is read.
func (r *Rights) Method(method string) *kv.Error {
	switch rule, _ := ruleOf(method); {
	case r.node, r.all && rule.who != nodes:
		return nil
	case rule.who == users:
		return r.Known()
	case rule.who == admins:
		return r.Admin(fmt.Sprintf("the call %.64q", path.Base(method)))
	}
	return r.refuse("act as a node", fmt.Sprintf("the call %.64q needs a node certificate", path.Base(method)))
}

// Message authorizes the message of a call that Method has allowed. Some methods are open to
// ordinary users only with certain arguments.
func (r *Rights) Message(message any) *kv.Error {
	switch m := message.(type) {
	case *kvpb.TopologyRequest:
		if m.GetDetail() {
			return r.Admin("listing partition details, which reveal hot keys,")
		}
	case *kvpb.LifetimeRequest:
		return r.Key(kv.VerbRead, m.GetFullKey())
	case *kvpb.CreateKeyspaceRequest:
		if !createsInternalKeyspace(m) {
			return r.Admin(fmt.Sprintf("creating keyspace %.128q", m.GetName()))
		}
	}
	return nil
}

// createsInternalKeyspace reports whether m is exactly the request that a client sends when it
// first needs one of kvd's internal keyspaces.
func createsInternalKeyspace(m *kvpb.CreateKeyspaceRequest) bool {
	is := func(name string, s kv.Scheme, partitions uint32, splitAt [][]byte) bool {
		return m.GetName() == name && m.GetScheme() == uint32(s) &&
			m.GetPartitions() == partitions && m.GetRetentionNanos() == 0 &&
			m.GetReplicas() == 0 && slices.EqualFunc(m.GetSplitAt(), splitAt, bytes.Equal)
	}
	return is(kv.KeyspaceLeases, kv.SchemeRevisioned, 1, nil) ||
		is(kv.KeyspaceExpiry, kv.SchemeRange, 0, kv.ExpirySplitAt())
}
