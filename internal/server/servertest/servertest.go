// Package servertest helps tests to write a fake server.Backend.
package servertest

import (
	"context"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Cluster is the cluster ID that Unguarded reports.
const Cluster = 7

// Unguarded has the methods of a ready node without users, limits or relays. A fake embeds it, and adds
// Submit, Cancel, Admin, Info and Observed.
type Unguarded struct{}

func (Unguarded) ClusterID() uint64                        { return Cluster }
func (Unguarded) Version() kv.Version                      { return kv.VersionFloor }
func (Unguarded) Route(direct certs.Connect) certs.Connect { return direct }
func (Unguarded) Guard() *access.Guard                     { return nil }
func (Unguarded) Meter() *usage.Meter                      { return nil }
func (Unguarded) Enforce(*kv.PolicyAnswer)                 {}
func (Unguarded) Port() admission.Port                     { return admission.Port{} }
func (Unguarded) Instance() uint64                         { return 0 }
func (Unguarded) AddressOf(kv.NodeID) string               { return "" }
func (Unguarded) CutOff(kv.NodeID) bool                    { return false }
func (Unguarded) Remember(*kv.Status, *kv.Topology)        {}
func (Unguarded) Ready() error                             { return nil }
func (Unguarded) Names() []string                          { return nil }

func (Unguarded) Audit(context.Context, string, string, string, *kv.Error) {}
