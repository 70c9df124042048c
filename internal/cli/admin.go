package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// clusterAdmin is the part of client.Admin with which commands observe and move nodes and partitions.
// Tests replace it in order to script failures and changes that take minutes.
type clusterAdmin interface {
	Status(ctx context.Context) (*kv.Status, error)
	NodeStatus(ctx context.Context, node kv.NodeID) (*kv.NodeStatus, error)
	Local(ctx context.Context) (*client.Local, error)
	Topology(ctx context.Context, keyspace string) (*kv.Topology, error)
	Placement(ctx context.Context, keyspace string) (*kv.Topology, error)
	Operators(ctx context.Context) ([]kv.OperatorStatus, error)
	Events(ctx context.Context, q kv.EventsQuery) ([]kv.Event, error)
	Check(ctx context.Context, p kv.PartitionID) (*kv.CheckAnswer, error)
	Transactions(ctx context.Context, p kv.PartitionID) (*kv.TransactionsAnswer, error)
	MoveLeader(ctx context.Context, p kv.PartitionID, to kv.NodeID) error
	ChangeReplicas(ctx context.Context, p kv.PartitionID, add, remove kv.NodeID) error
	SetDuty(ctx context.Context, node kv.NodeID, d kv.Duty) error
	Router() *router.Router
}

func adminOf(db *client.Client) clusterAdmin { return db.Admin() }

// cluster is like invocation.client, for a command that observes or moves nodes and partitions.
func (c *invocation) cluster(ctx context.Context) (clusterAdmin, error) {
	db, err := c.client(ctx)
	if err != nil {
		return nil, err
	}
	return c.app.adminOf(db), nil
}

// withCluster is like withClient, for a command that observes or moves nodes and partitions.
func (c *invocation) withCluster(cmd *cobra.Command, do func(context.Context, clusterAdmin) error) error {
	return within(cmd.Context(), c, c.cluster, do)
}
