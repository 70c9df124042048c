package access

import (
	"bytes"
	"fmt"
	"path"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// audience is who may call a gRPC method.
type audience uint8

const (
	admins audience = iota // and nodes; also of a method that has no rule
	users                  // all that are known; Message and Request check what they ask
	nodes
)

type rule struct {
	who     audience
	changes bool // the cluster: the call is logged
}

// rules are for the methods on a node's port. All of service Peer is for nodes.
var rules = map[string]rule{
	"/kvd.v1.KV/Get":           {who: users},
	"/kvd.v1.KV/GetMany":       {who: users},
	"/kvd.v1.KV/Scan":          {who: users},
	"/kvd.v1.KV/Put":           {who: users},
	"/kvd.v1.KV/Delete":        {who: users},
	"/kvd.v1.KV/CompareAndSet": {who: users},
	"/kvd.v1.KV/Add":           {who: users},
	"/kvd.v1.KV/Commit":        {who: users},
	"/kvd.v1.KV/NameCommit":    {who: users},
	"/kvd.v1.KV/Outcome":       {who: users},
	"/kvd.v1.KV/Stream":        {who: users},

	"/kvd.v1.Admin/Topology":          {who: users},
	"/kvd.v1.Admin/Hold":              {who: users},
	"/kvd.v1.Admin/CreateKeyspace":    {who: users, changes: true},
	"/kvd.v1.Admin/DropKeyspace":      {who: admins, changes: true},
	"/kvd.v1.Admin/SetKeyspace":       {who: admins, changes: true},
	"/kvd.v1.Admin/SetQuota":          {who: admins, changes: true},
	"/kvd.v1.Admin/SetAutoCompaction": {who: admins, changes: true},
	"/kvd.v1.Admin/ChangeUser":        {who: admins, changes: true},
	"/kvd.v1.Admin/MoveLeader":        {who: admins, changes: true},
	"/kvd.v1.Admin/ChangeReplicas":    {who: admins, changes: true},
	"/kvd.v1.Admin/Split":             {who: admins, changes: true},
	"/kvd.v1.Admin/SetDuty":           {who: admins, changes: true},
	"/kvd.v1.Admin/Policy":            {who: admins},
	"/kvd.v1.Admin/Status":            {who: admins},
	"/kvd.v1.Admin/NodeStatus":        {who: admins},
	"/kvd.v1.Admin/Check":             {who: admins},
	"/kvd.v1.Admin/Transactions":      {who: admins},
	"/kvd.v1.Admin/Operators":         {who: admins},
	"/kvd.v1.Admin/Events":            {who: admins},
	"/kvd.v1.Admin/Join":              {who: nodes},

	"/kvd.console.v1.Console/Activity":  {who: admins},
	"/kvd.console.v1.Console/Samples":   {who: admins},
	"/kvd.console.v1.Console/CoreState": {who: admins},
}

// ruleOf takes the name as a caller has written it. gRPC may serve one without the first slash.
func ruleOf(method string) (r rule, ok bool) {
	if r, ok = rules[method]; ok {
		return r, true
	}
	method = path.Join("/", method)
	if path.Dir(method) == "/"+peerpb.Peer_ServiceDesc.ServiceName {
		return rule{who: nodes}, true
	}
	r, ok = rules[method]
	return r, ok
}

// ForNodes reports whether only nodes call a method.
func ForNodes(method string) bool {
	r, _ := ruleOf(method)
	return r.who == nodes
}

// Changes reports whether a method is an admin's way to change the cluster.
func Changes(method string) bool { return rules[method].changes }

// Method checks a gRPC call by its full name, before its message is read.
func (r *Rights) Method(method string) *kv.Error {
	switch rule, _ := ruleOf(method); {
	case r.node, r.all && rule.who != nodes:
		return nil
	case rule.who == users:
		return r.Known()
	case rule.who == admins:
		return r.Admin(fmt.Sprintf("the call %.64q", path.Base(method)))
	}
	return r.refuse("act as a node", fmt.Sprintf("the call %.64q needs the certificate of a node", path.Base(method)))
}

// Message checks the message of a call that Method has allowed, if that is for users only in part.
func (r *Rights) Message(message any) *kv.Error {
	switch m := message.(type) {
	case *kvpb.TopologyRequest:
		if m.GetDetail() {
			return r.Admin("the detail of partitions, which names hot keys,")
		}
	case *kvpb.CreateKeyspaceRequest:
		if !createsInternalKeyspace(m) {
			return r.Admin(fmt.Sprintf("creating keyspace %.128q", m.GetName()))
		}
	}
	return nil
}

// makesOwnKeyspace reports whether a message is what a client sends when it first needs one of kvd's own keyspaces.
func createsInternalKeyspace(m *kvpb.CreateKeyspaceRequest) bool {
	is := func(name string, s kv.Scheme, partitions uint32, splitAt [][]byte) bool {
		return m.GetName() == name && m.GetScheme() == uint32(s) && m.GetPartitions() == partitions && m.GetRetentionNanos() == 0 &&
			slices.EqualFunc(m.GetSplitAt(), splitAt, bytes.Equal)
	}
	return is(kv.KeyspaceLeases, kv.SchemeRevisioned, 1, nil) || is(kv.KeyspaceExpiry, kv.SchemeRange, 0, kv.ExpirySplitAt())
}
