package lifecycle

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

const (
	// callTimeout limits a call that its receiver can respond to at once. A start waits this long for a
	// machine that is down.
	callTimeout = time.Second
	// adminTimeout limits an admin request to a node that has just responded. It allows for ten round trips,
	// with which the request reaches the core's leader and commits, and for an election.
	adminTimeout = 10*kv.RoundTripSupported + 5*time.Second
	// retryEvery is the pause before a failed step is repeated.
	retryEvery = 150 * time.Millisecond
	// logEvery is the interval at which a node repeats what it is waiting for.
	logEvery = 5 * time.Second
	// CoreSilenceMax is how long the core may be unresponsive before a node counts it as lost. It
	// exceeds both an election in the core and the interval at which an idle node contacts the core.
	CoreSilenceMax = 10 * time.Second
	// alarmTimeout is how long a node tries to raise its alarm before it exits. It covers an election
	// of the core on busy machines, and every later start tries again.
	alarmTimeout = 10 * time.Second
)

// Process is the state of one process of a node. Only the running task may call its methods.
type Process struct {
	Config

	running  bool          // between Node.Start and Node.Stop
	registry []kv.NodeInfo // the latest one from the core, or nil
	replaced bool          // the core lists this node as replaced

	savingRegistry, registryChanged bool // see SaveRegistry

	founder    founder
	continuity continuity
	foreigners foreigners

	waits    string // the reason why the node has not started; see Waits
	progress throttle
}

// New returns a process that has not started yet. It can serve calls at once.
func New(c Config) *Process {
	if len(c.Join) == 0 {
		c.Join = []string{c.Address}
		c.AssumeSelf = true
	}
	return &Process{
		Config:     c,
		continuity: continuity{shared: map[string]bool{}, copies: map[kv.NodeID]*kv.JoinCluster{}},
		foreigners: foreigners{log: c.Log, at: map[string]string{}, called: map[string]time.Duration{}},
	}
}

// Start founds or joins a cluster if the store belongs to none, and starts the node. It waits for other
// nodes until the task is stopped. An error means that the process must exit.
func (p *Process) Start(t Task) error {
	if err := p.checkHold(); err != nil {
		return err
	}
	if err := p.becomeMember(t); err != nil {
		return err
	}
	return p.startNode(t)
}

// startNode consults the peers, recovers the node from its disk and starts it.
func (p *Process) startNode(t Task) error {
	p.waits = ""
	found, err := p.consultPeers(t)
	p.waits = ""
	if err != nil {
		return err
	}
	if err := p.migrate(t); err != nil {
		return err
	}
	if err := p.recoverNode(t, found); err != nil {
		_ = p.Node.Stop(t) // the first error names the cause
		return err
	}
	p.running = true
	return nil
}

// recoverNode follows the order of rule 52: open the log, open the engine, persist the new
// incarnation, create the node, and only then open the links.
//
// The log is compared with the peers' memories first, so that an old copy is found before it can
// vote. The incarnation and the run are durable before a link shows them to a peer. After a crash,
// the node would otherwise present the same incarnation again, or lack a run that its peers
// remember, and be taken for a copy.
func (p *Process) recoverNode(t Task, found *survey) error {
	end, err := p.Node.OpenLog(t)
	if err != nil {
		return err
	}
	if err := p.checkLog(t, found, end); err != nil {
		return err
	}
	held, err := p.Node.OpenEngine(t, p.isRolledBack())
	if err != nil {
		return err
	}
	err = t.UpdateStore(func(s *Store) {
		s.Formatted = true
		s.Incarnation++
	})
	if err != nil {
		return err
	}
	outdated, err := p.beginRun(t, end, held)
	if err != nil {
		return err
	}
	return p.Node.Start(t, p.identity(), outdated)
}

func (p *Process) identity() node.Identity {
	s := p.Machine.Store()
	return node.Identity{
		Cluster: s.Cluster, Node: s.Node, Incarnation: s.Incarnation, Founders: s.Founders, Peers: s.Peers,
		Versions: s.Versions, VersionMax: p.VersionMax,
		// A node without a port receives no votes and no requests for them (L6).
		Fresh: p.Fresh && s.Incarnation == 1 || p.Portless,
		Info: kv.NodeInfo{
			ID: s.Node, Address: p.Address, Locality: p.Locality, Nonce: s.Nonce,
			Core: slices.ContainsFunc(s.Founders, func(f kv.NodeInfo) bool { return f.ID == s.Node && f.Core }),
		},
	}
}

// Supervise watches over a started node until the task is stopped or the process fails. If the data
// directory turns out to be an old copy, Supervise restarts the node within the process, because a
// start is the only time at which no replica is being created or split (rule L96).
func (p *Process) Supervise(t Task) {
	for {
		t.Parallel(
			p.awaitHalt, beside(p.Node.Run), beside(p.persistWitness),
			beside(p.watchPeers), beside(p.findMissingPeers), beside(p.registerAddress), beside(p.callLoneCopies),
		)
		p.running = false
		if t.Stopped() {
			return
		}
		if err := p.restartNode(t); err != nil {
			if !t.Stopped() || kv.KindOf(err) != kv.Canceled {
				p.Machine.Fail(err)
			}
			return
		}
	}
}

func (p *Process) awaitHalt(t Task) (stopOthers bool) {
	p.await(t, forever, func() bool { return p.continuity.halted })
	return true
}

func (p *Process) restartNode(t Task) error {
	err := p.Node.Stop(t)
	if err = cmp.Or(p.refuseContradicted(t), err); err != nil {
		return err
	}
	return p.startNode(t)
}

// coreResponds reports whether the node runs, and has a working core.
func (p *Process) coreResponds() bool {
	if !p.running {
		return false
	}
	silence, ever := p.Node.CoreSilence()
	return ever && silence < CoreSilenceMax
}

// coreHasResponded reports whether the core has responded since the node started.
func (p *Process) coreHasResponded() bool {
	if !p.running {
		return false
	}
	_, ever := p.Node.CoreSilence()
	return ever
}

// refuseContradicted returns an error if the data directory may hold writes that the cluster has
// lost. It first makes that finding durable and raises the cluster's alarm (rule L98).
func (p *Process) refuseContradicted(t Task) error {
	why := p.contradiction()
	if why == "" {
		return nil
	}
	if err := t.SaveWitness(); err != nil {
		p.Log.Error("failed to record that this node contradicts the cluster; do not start it again", "error", err)
	}
	if err := p.raiseAlarm(t, why); err != nil {
		p.Log.Warn("failed to raise the cluster's alarm; the next start tries again", "error", err)
	}
	return kv.Errorf(kv.Denied, "the cluster may have lost acknowledged writes that only the data directory %s still holds: %s; node %d stays stopped so that they are kept; see docs/operate/recovery.md",
		p.Data, why, p.Machine.Store().Node)
}

func (p *Process) contradiction() (why string) {
	p.Machine.Witness(func(s *witness.State) { why = s.Contradiction })
	return why
}

// raiseAlarm reports a contradiction to the core through any other node.
func (p *Process) raiseAlarm(t Task, why string) error {
	join := p.joinRequest()
	join.Contradiction = why
	others := slices.DeleteFunc(slices.Concat(p.Join, p.unlistedPeers()), func(a string) bool { return a == p.Address })
	var err error = kv.Errorf(kv.Unavailable, "no other node can be asked")
	end := p.Machine.Now() + alarmTimeout
	for i := 0; len(others) > 0 && !p.NoAdmin && p.Machine.Now() < end && t.Sleep(retryEvery); i++ {
		call := Call{Address: others[i%len(others)], Timeout: 2 * callTimeout, OwnCluster: true}
		_, err = t.Admin(call, &kv.AdminRequest{Join: join})
		if !RetriesElsewhere(err) {
			break
		}
	}
	return err
}

// RetriesElsewhere reports whether an admin request that has failed may succeed on another node.
func RetriesElsewhere(err error) bool {
	return slices.Contains([]kv.Kind{kv.NotLeader, kv.Unavailable, kv.Timeout, kv.Canceled, kv.Ambiguous},
		kv.KindOf(err))
}

// Waits says for which other nodes a start is waiting, and why. It returns "" if it waits for none.
func (p *Process) Waits() string { return p.waits }

// waitFor records what the start is waiting for, and logs it at most once per logEvery.
func (p *Process) waitFor(what string) {
	p.waits = what
	if p.progress.due(p.Machine.Now()) {
		p.RareLog.Info(what)
	}
}

// waitBecause is like waitFor, with details that may differ at every attempt. They are a field of the log
// message, so that its rate limit applies.
func (p *Process) waitBecause(what, why string) {
	p.waits = what + " (" + why + ")"
	if p.progress.due(p.Machine.Now()) {
		p.RareLog.Info(what, "why", why)
	}
}
