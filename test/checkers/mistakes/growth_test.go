package mistakes

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/embedded"
)

// origin says how a cluster came to its size.
type origin string

const (
	foundedWhole  origin = "founded whole"
	grownFromNode origin = "grown from one node"
	grownEmbedded origin = "grown from an embedded store"
)

// embed makes a machine's disk the store of an embedded node, and takes an image of it.
func (r *run) embed(m *machine) {
	ctx, cancel := context.WithTimeout(r.t.Context(), *stepTimeout)
	defer cancel()
	db, err := embedded.Open(ctx, m.own.path+"?memory=128MiB", client.WithLogger(slog.New(slog.DiscardHandler)))
	r.must(err)
	r.must(errors.Join(db.Admin().CreateKeyspace(ctx, keyspace, client.ByHash(buckets)), db.Close()))
	r.takeImage(m).alone = true
}

// growFromFounder adds the other members, and returns images of the founder from every stage.
func (r *run) growFromFounder() (stages []*image) {
	founder := r.machines[0]
	for len(r.machines) < r.size {
		restart := len(r.machines) == 1 && r.oneIn(2)
		if restart {
			r.stop(founder)
		}
		r.takeImage(founder).alone = len(r.machines) == 1
		if restart {
			r.start(founder)
			r.awaitHealthy(founder)
		}
		r.join(r.addMachine(r.newDisk("disk")))
	}
	r.repair()
	r.awaitWitnesses(r.takeImage(founder))
	// The rounds do not expect a copy that is a majority by itself.
	stages, founder.own.images = founder.own.images, nil
	return stages
}

// returnOldFounder replaces the founder's disk by an image, while the other members are intact and
// are its witnesses. They must keep serving, and the copy must acknowledge nothing by itself.
func (r *run) returnOldFounder(stages []*image) {
	m, intact := r.machines[0], without(r.machines, r.machines[0])
	i := pick(r, append(stages, stages[0]))
	inspect, outage, id := r.oneIn(2), r.oneIn(3), r.nodeID(m)
	keepRunning := func() { r.requireQuorum(intact) }
	r.stop(m)
	r.awaitWrites("the intact majority to serve", keepRunning)
	r.mountCopy(m, i)
	if inspect {
		r.inspectAlone(m.own, i)
	}
	if outage {
		r.stopWorkload() // a copy that is a majority by itself may serve until it meets a witness
		r.bootInOrder(r.shuffled(r.machines))
	} else {
		r.raceStart(m)
		for try := 1; try < racedStarts && !inspect; try++ {
			r.mountCopy(m, i)
			r.raceStart(m)
		}
	}
	r.awaitVerdict(m, intact)
	if outage {
		r.startWorkload()
	}
	r.awaitWrites("the intact majority to serve beside the copy", keepRunning)
	if m.contradicts() {
		if !inspect && !outage {
			r.fail("%s has served, although all its witnesses were running: %v", m.own, m.process.exit())
		}
		r.awaitAlarm(m)
	}
	restarted := pick(r, intact)
	r.stop(restarted)
	r.start(restarted)
	r.awaitWrites("the intact majority to serve after a restart", keepRunning)
	if !m.process.running() {
		r.remove(m, id)
		m.own, m.added = r.newDisk("disk"), true
		m.mounted = m.own
		r.join(m)
	}
	keepRunning()
	r.verify()
	r.repair()
}

func (r *run) mountCopy(m *machine, i *image) {
	r.stopWith(m, syscall.SIGKILL)
	m.own = r.diskFrom("old", i)
	m.mounted = m.own
	r.note("make %s from %s", m.own, i.name)
}

// inspectAlone starts a copy on a spare machine without the cluster's addresses, and reads from it.
func (r *run) inspectAlone(d *disk, i *image) {
	spare := r.newMachine("other", d)
	r.note("start %s alone at %s", d, spare.peer)
	r.launch(spare, spare)
	if r.awaitListening(spare); i.alone {
		r.awaitCLI(spare.peer, "--keyspace", keyspace, "scan")
	}
	time.Sleep(3 * time.Second) // a node saves its history every two seconds
	r.stop(spare)
}

// racedStarts is the number of starts of a copy, each of which may beat its refusal.
const racedStarts = 4

// raceStart starts a machine, and writes through both its ports as soon as they accept a client. The
// ledger later shows whether the writes have reached the cluster.
func (r *run) raceStart(m *machine) {
	r.start(m)
	r.awaitListening(m)
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*time.Second)
	defer cancel()
	var racers sync.WaitGroup
	defer racers.Wait()
	racers.Go(func() { r.raceEtcdPort(ctx, m) })
	for ; ctx.Err() == nil && m.process.running(); time.Sleep(pollInterval) {
		c, err := client.Open(ctx, m.peer)
		if err != nil {
			continue
		}
		err = r.ledger.record(kindPut, func(key string) (uint64, error) {
			commit, err := c.In(keyspace).Put(ctx, []byte(key), []byte(valueOf(key)))
			return uint64(commit.Timestamp), err
		})
		r.note("write through %s: error %v", m.name, errors.Join(err, c.Close()))
		return
	}
}

// raceEtcdPort makes one write as soon as possible. Its revision shows at once which history has it.
func (r *run) raceEtcdPort(ctx context.Context, m *machine) {
	var newest uint64
	for _, w := range r.ledger.all() {
		if w.kind == kindEtcd {
			newest = max(newest, w.version)
		}
	}
	put := func(key string) (uint64, error) {
		revision, err := r.putEtcdAt(ctx, m.address, key)
		if err == nil && revision <= newest {
			r.report("%s has acknowledged a write at revision %d, although its witnesses run and are at %d", m.own, revision, newest)
		}
		return revision, err
	}
	for ; ctx.Err() == nil && m.process.running(); time.Sleep(pollInterval) {
		m.conn.Connect()
		m.conn.ResetConnectBackoff()
		if m.conn.GetState() == connectivity.Ready && r.ledger.record(kindEtcd, put) == nil {
			return
		}
	}
}

// awaitVerdict waits until a copy has exited, or until the intact members have taken it back.
func (r *run) awaitVerdict(m *machine, intact []*machine) {
	c := r.open(intact[0].peer, func() { r.requireQuorum(intact) })
	defer c.Close()
	r.await(m.own.String()+" to exit or to be rebuilt", func(ctx context.Context) error {
		if r.requireQuorum(intact); !m.process.running() {
			return nil
		}
		status, err := c.Admin().Status(ctx)
		if err != nil {
			return err
		}
		if status.Partitions.UnderReplicated > 0 {
			return errors.New(strings.Join(status.Unhealthy, "; "))
		}
		return errors.Join(r.allLive(status), r.healthy(ctx, m))
	})
}
