package lifecycle

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// Members of etcd that were restored from one snapshot have no write that the others lack, so a majority
// of them may found the cluster (rule O11).

// absentWait is how long a restored majority waits for the other nodes. Nodes that are started
// together should all be founders, so that each one's snapshot is compared before the import.
const absentWait = 5 * time.Second

// restored counts the responders that have this node's snapshot.
func (p *Process) restored(answers []*introduction) int {
	if p.Founding == nil {
		return 0
	}
	var offers [][]byte
	for _, a := range answers {
		offers = append(offers, a.GetOffer())
	}
	return p.Founding.Restored(offers)
}

// noteMajority records whether the responders are a majority that has this node's snapshot.
func (p *Process) noteMajority(answers []*introduction) {
	f, n := &p.founder, p.restored(answers)
	if !f.majority {
		f.majoritySince = p.Machine.Now()
	}
	f.majority = n == len(answers) && n > len(p.Join)/2
}

// majoritySuffices reports whether a restored founding node has waited long enough for all founders to
// accept its list. One of them may have accepted another list, and then never will.
func (p *Process) majoritySuffices(answers []*introduction) bool {
	return p.restored(answers) > len(p.Join)/2 && p.Machine.Now()-p.founder.listedAt >= absentWait
}

// breaksTie reports whether this node may go on although two clusters have equally many responders. If both
// are still being founded from this node's snapshot, neither gets a majority until this node has accepted a
// list or has given up its own.
func (p *Process) breaksTie(answers []*introduction) bool {
	listed := slices.ContainsFunc(answers, func(a *introduction) bool {
		return a.GetState() == peerpb.StoreState_STORE_UNSPECIFIED
	})
	return p.restored(answers) == len(answers) && (listed || p.Machine.Store().Forming())
}

// agreeToJoin reports whether this node may join the cluster of member now. A restored node may do so
// only as the first at its address. Otherwise the snapshot has been restored a second time, and
// joining would silently undo that.
func (p *Process) agreeToJoin(t Task, answers []*introduction, member *introduction) (bool, error) {
	members := slices.DeleteFunc(slices.Clone(answers), func(a *introduction) bool {
		return a.GetClusterId() != member.GetClusterId()
	})
	if p.restored(members) > 0 && !p.NoAdmin {
		// A stale registry suffices to refuse, so that needs no leader.
		for _, local := range []bool{true, false} {
			a, err := t.Admin(Call{Address: member.GetAddress(), Timeout: adminTimeout},
				&kv.AdminRequest{Topology: &kv.TopologyQuery{Local: local}})
			if err != nil {
				p.waitFor(fmt.Sprintf("waiting for the restored cluster at %s: %v", member.GetAddress(), err))
				return false, nil
			}
			if slices.ContainsFunc(a.Topology.Nodes, p.precedes) {
				break
			}
			if !local {
				err = p.Founding.AgreeToRestore(t)
				return err == nil, err
			}
		}
	}
	err := p.agree(t, answers, true)
	return err == nil, err
}

// precedes reports whether n is another store that has joined at this node's address.
func (p *Process) precedes(n kv.NodeInfo) bool {
	return n.Address == p.Address && n.Nonce != 0 && n.Nonce != p.Machine.Store().Nonce
}
