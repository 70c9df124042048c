package mistakes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// changeMembers makes a call of etcd's member API about m at another member. The first attempt is
// abandoned at a random moment. The error done means that an earlier attempt has succeeded.
func (r *run) changeMembers(verb string, m *machine, done error, call func(context.Context, pb.ClusterClient) error) {
	via, after := pick(r, without(r.machines, m)), r.moment()/8
	r.note("member %s %s at %s, repeated after %v", verb, m.name, via.name, after)
	api := pb.NewClusterClient(via.conn)
	ctx, cancel := context.WithTimeout(r.t.Context(), after)
	_ = call(ctx, api)
	cancel()
	r.await("member "+verb+" "+m.name, func(ctx context.Context) error {
		if err := call(ctx, api); !errors.Is(err, done) {
			return err
		}
		return nil
	})
}

// nodeID returns the ID of the node at a machine's address, which is also its member ID.
func (r *run) nodeID(m *machine) (id uint64) {
	r.await("the ID of "+m.name, func(ctx context.Context) error {
		r.requireRunning(m)
		status, err := pb.NewMaintenanceClient(m.conn).Status(ctx, &pb.StatusRequest{})
		id = status.GetHeader().GetMemberId()
		return err
	})
	return id
}

// announce adds a machine as a member, and starts it.
func (r *run) announce(m *machine, learner bool) {
	if r.asEtcd {
		r.changeMembers(fmt.Sprintf("add --learner=%v", learner), m, nil, func(ctx context.Context, api pb.ClusterClient) error {
			urls := []string{"http://" + m.peer}
			_, err := api.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls, IsLearner: learner})
			// A repetition may be refused because the member that it has added is not started.
			list, _ := api.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
			if slices.ContainsFunc(list.GetMembers(), func(o *pb.Member) bool { return slices.Equal(o.PeerURLs, urls) }) {
				return nil
			}
			return err
		})
	}
	r.start(m)
}

// join makes a machine a voting member, and returns as soon as it reports that it is healthy.
func (r *run) join(m *machine) {
	learner := r.asEtcd && r.oneIn(3)
	r.announce(m, learner)
	if learner {
		id := r.nodeID(m)
		r.changeMembers("promote", m, rpctypes.ErrGRPCMemberNotLearner, func(ctx context.Context, api pb.ClusterClient) error {
			_, err := api.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
			return err
		})
	}
	r.awaitHealthy(m)
	r.note("%s is healthy", m.name)
	r.connect(nothing)
}

func (r *run) remove(m *machine, id uint64) {
	if r.asEtcd {
		r.changeMembers("remove", m, rpctypes.ErrGRPCMemberNotFound, func(ctx context.Context, api pb.ClusterClient) error {
			_, err := api.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})
			return err
		})
		return
	}
	args := []string{"decommission", fmt.Sprint(id)}
	if !m.process.running() {
		args = append(args, "--lost", "--yes", "--no-wait")
	}
	r.interruptCLI(r.peers(), args...)
	r.awaitCLI(r.peers(), args...)
}

// replaceLive adds a member and removes an old one, once or twice.
func (r *run) replaceLive() {
	some := r.someMembers()
	for _, old := range some[:min(2, len(some))] {
		r.join(r.addMachine(r.newDisk("disk")))
		r.remove(old, r.nodeID(old))
		r.dropMachine(old)
	}
	r.trustHealth()
}

// replaceFailed clears members and lets them join again at their addresses, one after the other.
func (r *run) replaceFailed() {
	some := r.someMembers()
	for _, m := range some[:min(3, len(some))] {
		id := r.nodeID(m)
		r.stop(m)
		removed := !r.oneIn(3)
		if removed {
			r.remove(m, id)
		}
		if m.added = true; removed && r.asEtcd && r.oneIn(2) {
			r.deleteMemberDirectory(m)
			m.own.images = nil // they are of the removed node
		} else {
			r.note("discard %s", m.own)
			m.own = r.newDisk("disk")
			m.mounted = m.own
		}
		if removed {
			r.join(m)
		} else {
			r.start(m)
			r.awaitHealthy(m)
		}
	}
	r.trustHealth()
}

// grow adds members up to the next odd number, or is disturbed while the first one gets its data.
func (r *run) grow() {
	if r.oneIn(3) {
		m := r.addMachine(r.newDisk("disk"))
		r.announce(m, false)
		r.awaitJoined(m)
		time.Sleep(3 * r.moment())
		r.stopSome()
		return
	}
	for r.size += 2; len(r.machines) < r.size; {
		r.join(r.addMachine(r.newDisk("disk")))
	}
	r.trustHealth()
}

// trustHealth takes the members' word that the next step is safe. Often that step is a failure of as
// many machines as the cluster should survive.
func (r *run) trustHealth() {
	if r.disturbed = false; r.oneIn(3) {
		return
	}
	for _, m := range r.shuffled(r.machines)[:r.tolerance()] {
		r.stopWith(m, syscall.SIGKILL)
	}
	r.awaitWrites("a majority of the healthy members to serve", nothing)
}

// administer interrupts and repeats admin commands, whatever state the cluster is in. Each may fail.
func (r *run) administer() {
	for range 3 {
		m, other := pick(r, r.members()), pick(r, r.members())
		partition := fmt.Sprint(1 + r.rng.IntN(3+buckets))
		commands := [][]string{
			{"drain", m.peer},
			{"drain", m.peer, "--undo"},
			{"decommission", m.peer},
			{"decommission", m.peer, "--undo"},
			{"move-leader", partition},
			{"move-replica", partition, m.peer, other.peer},
			{"split", "--keyspace", keyspace, fmt.Sprint("put/", r.rng.IntN(1000))},
			{"keyspace", "create", "extra"},
			{"keyspace", "drop", "extra", "--yes"},
			{"check"},
		}
		if r.mayLoseDisk() {
			commands = append(commands, []string{"decommission", m.peer, "--lost", "--yes"})
		}
		args := pick(r, commands)
		if slices.Contains(args, "--lost") {
			r.stop(m)
			r.linger()
			r.lostDisks++
		}
		if args[0] == "decommission" {
			for _, d := range m.disks { // the registry may have any of them at this address
				d.refusable = true
			}
		}
		r.disturbed = r.disturbed || args[0] == "decommission" || args[0] == "drain"
		r.interruptCLI(r.peers(), args...)
		r.interruptCLI(r.peers(), args...)
	}
}

// boundaries lie among the workload's keys. A round has at most one step for each.
var boundaries = []string{"put/2", "pair/3", "put/5", "pair/7"}

// addBoundaries splits the partitions that the round will merge.
func (r *run) addBoundaries() {
	r.awaitCLI(r.peers(), append([]string{"split", "--keyspace", keyspace}, boundaries...)...)
}

// beginMerge starts a merge that the step's mistake overtakes. It may fail. It draws no random number,
// so the seeds keep their actions.
func (r *run) beginMerge(step int) {
	r.note("merge at %s", boundaries[step])
	r.spawnCLI("merges", r.peers(), "merge", "--keyspace", keyspace, "--timeout=5s", boundaries[step])
	time.Sleep(20 * time.Millisecond << ((r.seed + uint64(step)) % 5))
}
