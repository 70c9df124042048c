package server

import (
	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// Backend is the node whose clients a Server serves. Package host implements it.
type Backend interface {
	router.Backend
	api.Auditor

	// Guard authorizes callers, and Meter counts and limits their requests.
	Guard() *access.Guard
	Meter() *usage.Meter
	// Enforce replaces the grants and quotas that Guard and Meter apply.
	Enforce(*kv.PolicyAnswer)
	// Port returns the limits on the resources of calls.
	Port() admission.Port

	// Instance returns the secret with which the node proves its membership (proof.Proof.Instance).
	Instance() uint64
	// OldestVersion returns the cluster version that the node requires its peers to support.
	OldestVersion() kv.Version
	// AddressOf returns the last known address of a node, or "" if there is none.
	AddressOf(kv.NodeID) string
	// CutOff reports whether this node knows that it cannot reach another.
	CutOff(kv.NodeID) bool

	// Remember keeps the latest responses of the core's leader, to serve them during an outage.
	Remember(*kv.Status, *kv.Topology)
	// Ready returns the reason why the node cannot serve, or nil.
	Ready() error
	// Names lists the names by which HTTP clients may address the node without TLS.
	Names() []string
}

func proofOf(b Backend) proof.Proof { return proof.Proof{Instance: b.Instance()} }
