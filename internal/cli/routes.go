package cli

import (
	"context"
	"fmt"
	"sync"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// routeFields lists the live nodes that this client reaches only through a relay, and those that it
// does not reach at all. Empty fields are omitted.
func routeFields(ctx context.Context, admin clusterAdmin, st *kv.Status) (fields output.Record) {
	ctx, cancel := context.WithTimeout(ctx, router.SilenceMax)
	defer cancel()
	isRelayed, errs := make([]bool, len(st.Nodes)), make([]*kv.Error, len(st.Nodes))
	var probes sync.WaitGroup
	for i, n := range st.Nodes {
		if n.Liveness == kv.NodeLive {
			probes.Go(func() { isRelayed[i], errs[i] = admin.Router().Probe(ctx, n.Info.Address) })
		}
	}
	probes.Wait()
	var relayed, unreachable []string
	for i, n := range st.Nodes {
		if isRelayed[i] {
			relayed = append(relayed, fmt.Sprintf("node %d: its advertised address %s is unreachable from here", n.Info.ID, n.Info.Address))
		} else if errs[i] != nil {
			unreachable = append(unreachable, fmt.Sprintf("node %d: %s", n.Info.ID, errs[i].Message))
		}
	}
	if relayed != nil {
		fields = append(fields, output.Field{Name: "relayed", Value: relayed})
	}
	if unreachable != nil {
		fields = append(fields, output.Field{Name: "unreachable", Value: unreachable})
	}
	return fields
}
