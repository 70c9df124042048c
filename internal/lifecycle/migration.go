package lifecycle

import "github.com/kvd-db/kvd/kv"

// A store of any release opens, but this release runs only at kv.VersionFloor and above (rule V11).
// Marking a store for the floor closes it to the releases before 0.6.0, and its node then closes the
// store of every peer that it links to (V4). The checks in this file therefore come before the mark, so
// that a mistaken start leaves a cluster that its own release can still run.

// BelowFloor returns the refusal of a peer that does not offer kv.VersionFloor.
func BelowFloor(peer string) *kv.Error {
	return kv.Errorf(kv.Denied,
		"%s runs a release before 0.6.0 or holds the cluster below version %d, which kvd 0.7.0 and later cannot work with; "+
			"stop all nodes and then start the newer kvd on each, or upgrade node by node to 0.6.0 and version %[2]d first",
		peer, kv.VersionFloor)
}

// checkHold refuses to mark a store against the operator's hold. A mark that exists outranks the hold (V8),
// so that a forgotten setting does not stop a node.
func (p *Process) checkHold() error {
	if p.VersionMax == 0 || p.VersionMax >= kv.VersionFloor || p.Machine.Store().Marked >= kv.VersionFloor {
		return nil
	}
	return kv.Errorf(kv.Denied,
		"--cluster-version-max is %d, but this kvd runs only at version %d and above; "+
			"set it to %[2]d, which still allows a return to release 0.6.0, or remove it",
		p.VersionMax, kv.VersionFloor)
}

// checkFloor refuses to mark a store while a peer that cannot follow is running. Once the store is marked,
// such a peer is the one that must change, and the links refuse it.
func (s *survey) checkFloor() error {
	for _, r := range s.peers {
		if s.store.Marked < kv.VersionFloor && r.GetSpeaks() < kv.VersionFloor {
			return BelowFloor("the node at " + r.at)
		}
	}
	return nil
}

// migrate marks the store for the floor. It must precede the first write to the log and the engine.
func (p *Process) migrate(t Task) error {
	if p.Machine.Store().Marked >= kv.VersionFloor {
		return nil
	}
	p.Log.Info("marking the store of an old cluster; releases before 0.6.0 can no longer open it", "version", kv.VersionFloor)
	return t.UpdateStore(func(s *Store) { s.Versions = s.Migrated() })
}
