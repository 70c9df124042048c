package peers

import (
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Force recovers the store in dir as the only member of a new cluster, and returns the applied plan.
// It returns nil if the store has no other members. own may be nil. importing tells that the store
// may not have all of etcd's data yet.
func Force(dir string, own *certs.Folder, importing bool) (*recovery.Plan, error) {
	s, err := host.OpenSurvivor(dir)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	if begun, err := s.Begun(); err != nil {
		return nil, err
	} else if begun != nil && len(begun.Survivors) == 1 {
		return begun, s.Apply()
	}
	d, err := s.Describe()
	if err != nil {
		return nil, err
	}
	plan, err := recovery.Make([]*recovery.Description{d}, recovery.ClockMarginDefault)
	if err != nil || len(plan.Lost) == 0 && !plan.Needed() {
		return nil, err
	}
	if err := host.CheckLost(context.Background(), plan, own); err != nil {
		return nil, kv.Errorf(kv.Denied, "--force-new-cluster is refused while another member responds: remove the flag, or stop all other members (%s)", kv.AsError(err).Message)
	}
	if importing || !complete(plan) {
		return nil, kv.Errorf(kv.Denied, "--force-new-cluster is refused, because this member has no intact copy of all data: use another member or a snapshot, or see what is left with kvd recover --data %s", dir)
	}
	plan.Core.Voters = 1
	plan.Core.VotersMin = 1 // as after member remove, no replacements are awaited
	if err := s.Begin(plan); err != nil {
		return nil, err
	}
	return plan, s.Apply()
}

// complete reports whether a plan loses at most the newest writes, as etcd's flag does.
func complete(p *recovery.Plan) bool {
	return len(p.Unnamed) == 0 &&
		slices.ContainsFunc(p.Core.Keyspaces, func(k kv.Keyspace) bool { return k.Name == flags.Keyspace }) &&
		!slices.ContainsFunc(p.Partitions, func(x recovery.Partition) bool {
			return x.Action == recovery.Empty || x.Damage != ""
		})
}
