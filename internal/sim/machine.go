package sim

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// machine is one computer: its clock and its disks outlive the processes that run on it, one at
// a time.
type machine struct {
	w           *World
	id          kv.NodeID
	clock       *clock
	disk        disk
	logFS       *wal.MemFS
	engineFS    *mvcc.MemFS
	engineDisk  engineDisk
	incarnation uint64 // durable; incremented at every start
	process     *process
	down        ns // earliest restart after a crash
	program     program
	stranger    kv.NodeID // a node whose address is unknown until the registry lists it
	dead        bool      // permanently lost to an injected fault, or not joined yet

	noTunnels bool  // it refuses to relay for other nodes
	queries   int64 // number of queries for a relay that it has sent lately

	address string // set if the machine has taken the address of another

	// The remaining fields are used only if machines boot through package lifecycle.
	service service
	host    *host // nil while no server runs
}

const (
	storeID      = 0x6b7664
	logDir       = "log"
	stateDir     = "state"
	segmentBytes = 16 << 10
	cacheBytes   = 1 << 20
	memTable     = 1 << 20
)

func newMachine(w *World, id kv.NodeID) *machine {
	m := &machine{
		w: w, id: id, clock: newClock(w.scheduler, w.cfg.ClockPPM), logFS: wal.NewMemFS(), engineFS: mvcc.NewMemFS(),
	}
	m.disk = disk{w: w, faults: w.cfg.Disk}
	m.program = w.firstProgram()
	return m
}

// info returns the machine's registry entry.
func (m *machine) info() kv.NodeInfo {
	zone := fmt.Sprint(m.id)
	if zones := m.w.cfg.Zones; zones != "" {
		zone = zones[m.id-1 : m.id]
	}
	locality := "zone=" + zone
	if g := &m.w.cfg.geography; g.regions != "" && !g.unnamed {
		locality = fmt.Sprintf("region=%c,%s", g.regionOf(m.id), locality)
	}
	return kv.NodeInfo{
		ID: m.id, Address: cmp.Or(m.address, fmt.Sprintf("node%d:7400", m.id)),
		Nonce: uint64(m.id), Locality: locality,
	}
}

func (m *machine) founder() bool { return m.w.cfg.Founders == 0 || int(m.id) <= m.w.cfg.Founders }

// start starts a process, which recovers from the machine's disks (rule 52).
func (m *machine) start() {
	w := m.w
	if w.cfg.boots {
		m.boot()
		return
	}
	fresh := m.incarnation == 0
	p := m.newProcess(m.id)
	m.process = p
	m.down = 0
	w.trace.note(40, uint64(m.id), m.incarnation)
	w.trace.line("node %d starts, incarnation %d", m.id, m.incarnation)
	m.choose()
	boot, err := p.open(fresh)
	if err != nil {
		w.unstartable(p, err)
		return
	}
	id := node.Identity{
		Cluster: 1, Node: m.id, Incarnation: m.incarnation, Fresh: fresh, Info: m.info(), Loops: w.loops(),
		Supported: m.program.supported, VersionMax: m.program.limit, Versions: m.program.store,
	}
	for _, o := range w.machines {
		if o.founder() || o.incarnation > 0 {
			id.Peers = append(id.Peers, o.info())
		}
	}
	if m.founder() {
		id.Founders = core.ChooseCore(id.Peers[:cmp.Or(w.cfg.Founders, len(id.Peers))])
	}
	id.Peers = slices.DeleteFunc(id.Peers, func(n kv.NodeInfo) bool { return n.ID == m.stranger })
	p.startLoops(id, boot)
}

// newProcess returns a process for a node, which has opened nothing yet.
func (m *machine) newProcess(id kv.NodeID) *process {
	m.mendEngine()
	m.incarnation++
	p := &process{w: m.w, m: m, id: id}
	p.requests = clientRequests{p: p, open: map[node.RequestID]openRequest{}}
	p.log.places = map[kv.PartitionID]wal.Position{}
	if every := m.w.cfg.Disk.LargeEvery; every > 0 {
		p.treatAsLarge(every)
	}
	p.log.p = p
	p.applier.p = p
	p.readers.p = p
	p.threads.p = p
	return p
}

// startLoops creates the event loops, and starts them and the threads that work for them.
func (p *process) startLoops(id node.Identity, boot node.Boot) {
	w, m := p.w, p.m
	var err error
	p.low = node.NewLowWater(id.Loops)
	for id.Loop = range id.Loops {
		l := &eventLoop{
			p: p, index: id.Loop, turned: w.now, inbox: make([][]input, p.from(kv.NodeID(len(w.machines)), 1)+1),
		}
		if l.node, err = node.New(m.clock.now(), w.nodeConfig(p), id, boot); err != nil {
			w.fatal(p, "starting the node", err)
			return
		}
		p.loops = append(p.loops, l)
	}
	for _, l := range p.loops {
		w.after(m.clock.span(w.upTo(tickInterval)), l.tick)
		l.post(fromTimer, l.tickNow)
	}
	p.log.grew(p.log.log.Stats().Segment)
	p.startLinks()
	p.startExpiry()
}

// loops picks the number of event loops for a new process.
func (w *World) loops() int {
	least := max(w.cfg.LoopsMin, 1)
	if w.cfg.LoopsMax <= least {
		return least
	}
	return least + w.rng.IntN(w.cfg.LoopsMax-least+1)
}

// open opens the log and the engine, and loads the node's initial state.
func (p *process) open(fresh bool) (node.Boot, error) {
	recovered, err := p.openLog(storeID+uint64(p.m.id), fresh)
	if err != nil {
		return node.Boot{}, err
	}
	return p.openEngine(recovered)
}

func (p *process) openLog(store uint64, fresh bool) (recovered *wal.Recovered, err error) {
	open := wal.Open
	if fresh {
		open = wal.Create
	}
	p.log.log, recovered, err = open(wal.Options{
		FS: p.m.logFS, Dir: logDir, StoreID: store, SegmentBytes: segmentBytes,
	})
	return recovered, err
}

func (p *process) openEngine(recovered *wal.Recovered) (node.Boot, error) {
	boot := node.Boot{Log: recovered}
	cache := int64(cacheBytes)
	if p.w.cfg.charged {
		cache *= 8 // memtables use up the small cache, so that each read decodes its blocks again
	}
	e, err := mvcc.Open(mvcc.Options{
		Dir: stateDir, FS: p.m.engineDisk.faults.Filesystem(p.m.engineFS), CacheBytes: cache, MemTableBytes: memTable,
		BlockBytes: p.w.cfg.Disk.BlockBytes, Deterministic: true, Interleave: p.threads.at,
	})
	if err != nil {
		return boot, err
	}
	p.applier.engine = e
	if boot.Replicas, err = e.Replicas(); err != nil {
		return boot, err
	}
	boot.System = func(yield func(string, []byte) bool) {
		err = e.SystemScan("", func(k string, v []byte) error {
			if !yield(k, v) {
				return errStop
			}
			return nil
		})
	}
	return boot, err
}

var errStop = fmt.Errorf("stop iterating")

// crash kills the process, simulates a power loss, and restarts the machine after d.
func (m *machine) crash(d ns) {
	p := m.alive()
	if p == nil && m.host == nil {
		m.down = max(m.down, m.w.now+d)
		return
	}
	m.w.trace.note(41, uint64(m.id), uint64(d))
	m.w.trace.line("node %d crashes, for %dms", m.id, d/ms)
	m.w.hist.counts["crash"]++
	if m.host != nil {
		m.host.end()
	} else {
		p.kill()
		m.powerLoss(p)
	}
	m.disk.stall = 0
	m.down = m.w.now + d
	m.restartLater(d)
}

func (m *machine) restartLater(d ns) {
	m.w.after(d, func() {
		switch {
		case m.dead || m.alive() != nil || m.host != nil:
		case m.w.now < m.down:
			m.restartLater(m.down - m.w.now)
		default:
			m.start()
		}
	})
}

// powerLoss puts the disks into a state that a crash can leave. A log write in flight may be torn,
// or may be synced without being acknowledged.
func (m *machine) powerLoss(p *process) {
	if p.log.busy && len(p.log.batch) > 0 && p.log.log != nil && m.w.chance(0.8) {
		m.logFS = torn(m.logFS, m.w.rng.IntN(12), func() { _, _ = p.log.write() })
	}
	m.logFS.Crash(m.w.rng, wal.CrashModes[m.w.rng.IntN(len(wal.CrashModes))])
	m.engineFS = mvcc.CrashClone(m.engineFS)
	p.abandon()
}

// torn runs do, and returns the file system as it was after the given number of changes. It returns
// fs itself if do makes no more changes than that.
func torn(fs *wal.MemFS, changes int, do func()) *wal.MemFS {
	var clone *wal.MemFS
	fs.OnOp = func(wal.Op) {
		changes--
		if changes < 0 && clone == nil {
			clone = fs.Clone()
		}
	}
	do()
	fs.OnOp = nil
	if clone == nil {
		return fs
	}
	return clone
}

// alive returns the running process, or nil.
func (m *machine) alive() *process {
	if m.process == nil || m.process.dead {
		return nil
	}
	return m.process
}
