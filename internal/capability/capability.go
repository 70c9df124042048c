// Package capability declares the optional methods of a backend, which package server finds by type
// assertion. A failed assertion silently turns a feature off, even authorization, so server must use
// only these interfaces, and package host asserts at compile time that it implements All.
package capability

import (
	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/nodeonly"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// All is a backend with every capability. Other backends may have any subset.
type All interface {
	identity.Node
	proof.Member
	Guarded
	Metered
	Enforcer
	Budgeted
	Versioned
	AddressBook
	LastKnownStore
	Readiness
	Named
	Routed
	Linked
}

// Guarded authorizes callers. Without it, everything is allowed.
type Guarded interface{ Guard() *access.Guard }

// Metered counts, limits and audits clients.
type Metered interface{ Meter() *usage.Meter }

// Enforcer enforces grants and quotas. Without it, the policy is not fetched.
type Enforcer interface{ Enforce(*kv.PolicyAnswer) }

// Budgeted limits the resources of calls. Without it, nothing is charged.
type Budgeted interface{ Port() admission.Port }

// Versioned knows the cluster version. Without it, kv.VersionOldest applies.
type Versioned interface{ Version() kv.Version }

// AddressBook knows other nodes' addresses. Without it, they come from the cluster map, which only
// nodes with a replica of the core have.
type AddressBook interface{ AddressOf(kv.NodeID) string }

// Routed connects to other nodes around broken links. Without it, all connections are direct.
type Routed = nodeonly.Routed

// Linked knows which nodes it cannot reach. Without it, every forwarded call is attempted.
type Linked interface{ CutOff(kv.NodeID) bool }

// Route returns the function with which a backend connects to other nodes. direct opens the
// connections that need no relay.
func Route(backend any, direct certs.Connect) certs.Connect {
	if b, ok := backend.(Routed); ok {
		return b.Route(direct)
	}
	return direct
}

// LastKnownStore keeps the latest responses of the core's leader, to serve them during an outage.
type LastKnownStore interface {
	Remember(*kv.Status, *kv.Topology)
}

// Readiness reports why the node cannot serve. Without it, the node counts as ready.
type Readiness interface{ Ready() error }

// Named lists the names by which HTTP clients may address the node without TLS.
type Named interface{ Names() []string }
