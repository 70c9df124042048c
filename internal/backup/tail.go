package backup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// tail is one session of a follower: it appends segments to one chain until something fails.
type tail struct {
	*follower
	chain    *logChain
	last     *segment     // the end of the log; its number is -1 in a new chain
	scanned  kv.Timestamp // nothing has changed between last.To and this timestamp
	timeline uint64       // of scanned
	stride   kv.Timestamp // the longest interval of the next segment
	written  time.Time
	catalog  *manifest
	serial   uint64    // of the policy from which the catalog was made
	listed   time.Time // when the catalog was made
	upkeep   *upkeep
}

// strideMin keeps the segments small with which a follower catches up.
const strideMin = 10_000 << kv.TimestampCounterBits

// outage is a period in which the follower got no timestamp (rule N4).
type outage struct{ from, to kv.Timestamp }

// outageMin is the shortest outage in which a revision may be dated more than lateMax too early.
const outageMin = 2 * time.Second

func (x *tail) run(ctx context.Context) error {
	if err := x.attach(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var background sync.WaitGroup
	defer func() { cancel(nil); background.Wait() }()
	start := sync.OnceFunc(func() { background.Go(func() { cancel(x.upkeep.run(ctx)) }) })
	for dropped := 0; ; {
		began := time.Now()
		behind, err := x.advance(ctx)
		if kv.KindOf(err) == kv.NotFound && dropped < timestampTries { // a keyspace was dropped in the meantime
			dropped++
			continue
		} else if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		dropped = 0
		if !x.written.IsZero() {
			start()
		}
		if !behind && !x.router.Wait(ctx, x.tick-time.Since(began)) {
			return cmp.Or(context.Cause(ctx), errClosed)
		}
	}
}

// attach finds the end of the newest chain, or prepares a new chain.
func (x *tail) attach(ctx context.Context) error {
	lifetimesFrom, err := x.awaitConversion(ctx)
	if err != nil {
		return err
	}
	topology, err := x.topology(ctx, "")
	if err != nil {
		return err
	}
	chains, err := chainsIn(ctx, x.dest)
	if err != nil {
		return err
	}
	x.chain = chainAt(x.dest, 1)
	x.last = &segment{Cluster: topology.ClusterID, Last: -1, Recipients: x.keys.fingerprint}
	x.last.Lifetimes = lifetimesFrom != 0
	// The newest chain with anything readable identifies the cluster and its history. The log
	// continues only in the newest chain, and only if its last object is intact. Otherwise a new
	// chain begins, unless the cluster or the keys are refused below.
	for i, c := range slices.Backward(chains) {
		newest := i == len(chains)-1
		tip, err := c.tip(ctx)
		intact := tip != nil
		if kv.KindOf(err) == kv.Corruption {
			x.notef("%s; a new chain begins with a full backup", kv.AsError(err).Message)
			err = nil
		}
		if err == nil && !intact {
			tip, err = x.lastIntact(ctx, c)
		}
		if err == nil && tip != nil && tip.Cluster == topology.ClusterID {
			err = x.checkHistory(ctx, tip, topology)
		}
		if newest && len(c.log)+len(c.begun)+len(c.fulls) == 0 { // its first segment was never written
			x.chain = c
		} else if newest {
			x.chain = chainAt(x.dest, c.number+1)
		}
		switch {
		case err != nil:
			return err
		case tip == nil:
			continue
		case tip.Cluster != topology.ClusterID:
			return kv.Errorf(kv.Exists, "%s holds the backups of another cluster: specify a new destination, and keep this one for as long as you need them", x.dest)
		case tip.Recipients != "" && x.keys.fingerprint == "":
			return kv.Errorf(kv.Invalid, "the backups in %s are encrypted: add --encrypt-to, or specify a new destination", x.dest)
		case tip.Recipients != x.keys.fingerprint && !x.appended.IsZero():
			return kv.Errorf(kv.Exists, "another backup process writes to %s with other keys: give all of them the same --encrypt-to", x.dest)
		case tip.Recipients != x.keys.fingerprint:
			x.notef("the keys have changed, so a new chain begins with a full backup")
		case tip.Lifetimes != x.last.Lifetimes: // feeds do not show adoptions (rule N14)
			x.notef("the cluster was upgraded, so a new chain begins with a full backup")
		case newest && intact && c.number > x.broken:
			x.notef("continuing chain %d in %s at %v", c.number, x.dest, tip.To)
			x.chain = c
			x.last = tip
			x.scanned = tip.To
			x.protect()
		}
		break
	}
	x.upkeep = &upkeep{follower: x.follower, chain: chainAt(x.dest, x.chain.number), anchors: make(chan int64, 1)}
	x.upkeep.end.Store(new(x.last.moment()))
	return nil
}

// checkHistory fails unless the cluster continues a log. A new chain must do so too, because it
// leads to the pruning of the older ones.
func (x *tail) checkHistory(ctx context.Context, tip *segment, topology *kv.Topology) error {
	if _, err := x.locate(ctx, 0, tip.moment()); err != nil {
		return err
	}
	var all []*keyspace
	for _, d := range topology.Keyspaces {
		all = append(all, describe(d, &kv.Topology{}))
	}
	x.last.To = tip.To
	x.last.Timeline = tip.Timeline
	x.last.Witnesses = tip.Witnesses
	return x.checkWitnesses(ctx, tip, all)
}

// protect keeps the changes that are not in the log from being garbage collected.
//
// The new hold is taken before the old one is released, so that there is no moment without one.
func (x *tail) protect() {
	before := x.hold
	x.hold = x.router.ResumeHold(x.scanned)
	before.Release()
}

// now allocates a timestamp, and then updates the catalog, which therefore has every keyspace that
// was created before the timestamp.
func (x *tail) now(ctx context.Context) (now kv.Timestamp, err error) {
	if x.asking.IsZero() {
		x.asking = time.Now()
	}
	if x.catalog == nil {
		if err := x.updateCatalog(ctx); err != nil {
			return 0, err
		}
	}
	var all []kv.Keyspace
	for _, k := range x.catalog.all() {
		all = append(all, k.definition())
	}
	if now, err = x.newTimestampIn(ctx, all, 0); err == nil && now == 0 {
		now, err = x.present(ctx)
	}
	if err != nil {
		return 0, err
	}
	// The outage may have begun just after the previous request, up to a tick before this one.
	if waited := time.Since(x.asking) + x.tick; waited > outageMin {
		x.outage = outage{cmp.Or(x.outage.from, kv.MakeTimestamp(now.UnixMillis()-waited.Milliseconds(), 0)), now}
	}
	x.asking = time.Time{}
	return now, x.updateCatalog(ctx)
}

// present returns a new timestamp.
func (c cluster) present(ctx context.Context) (kv.Timestamp, error) {
	topology, err := c.topology(ctx, "")
	if err != nil {
		return 0, err
	}
	return c.newTimestampIn(ctx, topology.Keyspaces, topology.Heard)
}

// updateCatalog rebuilds the catalog if the policy has changed. The core sends only a policy with a
// serial above Known, so passing one less than a serial requests that same policy again.
func (x *tail) updateCatalog(ctx context.Context) error {
	known := x.serial
	if x.upkeep.wantsAnchor.Load() || time.Since(x.listed) >= upkeepTicks*x.tick {
		known = max(known, 1) - 1 // splits change the bounds, but not the policy
	}
	// Never accept an older policy than the log has, which a former leader of the core may send.
	a, err := x.askPolicy(ctx, kv.PolicyRequest{Known: max(known, max(x.last.Serial, 1)-1)})
	if err == nil && a.Policy == nil && x.catalog == nil {
		err = kv.Errorf(kv.Unavailable, "the cluster's list of keyspaces is older than the log")
	}
	if err != nil || a.Policy == nil {
		return err
	}
	topology, err := x.topology(ctx, "")
	if err != nil {
		return err
	} else if topology.ClusterID != x.last.Cluster {
		return errOtherCluster(x.last.Cluster, topology.ClusterID)
	}
	m := &manifest{Cluster: topology.ClusterID}
	for _, d := range a.Policy.Keyspaces {
		k := describe(d, topology)
		k.Partitions = nil
		if d.Scheme == kv.SchemeRevisioned {
			k.History = &history{}
		}
		if d.Name == kv.KeyspaceExpiry {
			m.Index = k
		} else if !isOmitted(d.Name, x.last.Lifetimes) {
			m.Keyspaces = append(m.Keyspaces, k)
		}
	}
	m.setSettings(a)
	x.catalog = m
	x.serial = a.Policy.Serial
	x.listed = time.Now()
	return nil
}

// settled returns the revisions of the keyspaces, which thus precede the next timestamp.
func (x *tail) settled(ctx context.Context) map[kv.KeyspaceID]kv.Revision {
	var all []kv.Keyspace
	for id := range x.last.Revisions {
		if k := x.catalog.find(id); k != nil && !k.definition().Own() {
			all = append(all, k.definition())
		}
	}
	return x.revisions(ctx, all, kv.StateQuery{})
}

// advance reads the next changes, and appends a segment if there are any or if one is due. It
// reports whether more changes may be waiting.
func (x *tail) advance(ctx context.Context) (behind bool, _ error) {
	anchor := x.upkeep.wantsAnchor.Load()
	// The order matters: revisions that are read before the timestamp is allocated precede it.
	settled := x.settled(ctx)
	now, err := x.now(ctx)
	if err == nil && !x.last.Lifetimes {
		err = x.checkIndexed(ctx)
	}
	if err != nil || now <= x.scanned {
		return false, err
	}
	next := x.last.Last + 1
	s := &segment{
		Cluster: x.last.Cluster, Chain: x.chain.number, First: next, Last: next,
		Recipients: x.last.Recipients, Lifetimes: x.last.Lifetimes, Serial: x.serial,
		From: x.last.To, To: min(now, x.scanned+max(x.stride, strideMin)), Newest: x.last.Newest, ID: rand.Uint64(),
	}
	if next == 0 {
		s.From = now
		s.To = now
		x.scanned = now - 1
	} else if s.To == now {
		// A segment that is catching up gets none, because they may be later than its end.
		s.Settled = settled
	}
	end, err := x.locate(ctx, s.To, x.last.moment())
	if err != nil {
		return false, err
	}
	if next > 0 && end.timeline != x.timeline { // the empty intervals may have been read from a copy
		x.scanned = x.last.To
	}
	x.timeline = end.timeline
	s.Timeline = end.timeline
	s.Witnesses = map[kv.KeyspaceID]witness{}
	c := &capture{cluster: x.cluster, segment: s, after: x.scanned, now: now, catalog: x.catalog, outage: x.outage}
	c.clock = x.lazyClock(ctx, s.To)
	c.out = &writer{layer: x.chain.layer(s, x.keys), limit: x.fileBytes, unordered: true, file: file{Range: int(next)}}
	if err := c.read(ctx, x.last, anchor || next == 0); err != nil {
		return false, err
	}
	// The follower may have reconnected during any of the reads.
	if _, err := x.locate(ctx, 0, end); err != nil {
		return false, err
	}
	if len(s.Witnesses) == 0 {
		s.Witnesses = x.last.Witnesses
	}
	quiet := c.out.file.Keys == 0
	// An empty segment is due half a tick before quietTicks have passed, so that the jitter of the
	// ticks does not postpone it by a whole one.
	if !quiet || x.stopping.Load() || time.Since(x.written) >= (2*quietTicks-1)*x.tick/2 {
		if err := x.append(ctx, s, c.out); err != nil {
			return false, err
		}
	}
	if anchor {
		x.upkeep.wantsAnchor.Store(false)
		x.upkeep.anchors <- next
	}
	x.stride = 0
	if quiet { // cross a jump of the clock in few steps
		x.stride = 2 * (s.To - c.after)
	}
	x.scanned = s.To
	x.outage = outage{}
	p := &progress{when: time.Now(), catalog: x.catalog}
	if ready := kv.Timestamp(x.upkeep.ready.Load()); ready != 0 && ready <= x.last.To {
		p.restorable = x.last.To
	}
	x.progress.Store(p)
	return s.To < now, nil
}

// append creates the object of a segment. Only one follower can create it (rule N2).
func (x *tail) append(ctx context.Context, s *segment, out *writer) error {
	if err := x.checkWitnesses(ctx, x.last, x.catalog.Keyspaces); err != nil {
		return err
	}
	if out.file.Keys == 0 {
		s.ID = 0
		s.Settled = nil
	} else {
		l, err := out.close(nil, true)
		if err != nil {
			return err
		}
		s.Files = append(out.done, l.file())
		s.inline = out.out.Bytes()
	}
	log := x.chain.dir.Sub(logName)
	if err := log.Create(ctx, logObjectName(s.First, s.Last), s.append(nil)); errors.Is(err, fs.ErrExist) {
		return errOvertaken
	} else if err != nil {
		return err
	}
	// The name may have been free because another follower has packed or pruned its segment. In
	// that case it has removed the preceding object first, and readers ignore the new one.
	if s.First > 0 {
		if linked, err := log.Exists(ctx, logObjectName(s.First-1, s.First-1)); err != nil {
			return err
		} else if !linked {
			return errOvertaken
		}
	} else {
		x.notef("chain %d begins in %s at %v", s.Chain, x.dest, s.To)
	}
	s.inline = nil
	x.last = s
	x.scanned = s.To
	x.written = time.Now()
	x.appended = time.Now()
	x.upkeep.end.Store(new(s.moment()))
	x.protect()
	return nil
}
