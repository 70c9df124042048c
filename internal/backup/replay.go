package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/kv"
)

// openLog selects a full backup and the log that continues it up to a timestamp, and verifies both.
// It turns the log into an incremental backup in a temporary file. If it finds damage, it tries the
// other full backups, but never another point.
func (r *opener) openLog(ctx context.Context, dest blob.Dir, chains []*logChain, at kv.Timestamp) error {
	r.fromLog = true
	var first error
	for _, c := range slices.Backward(chains) {
		until, anchors, err := r.pathsIn(ctx, c, at)
		if err != nil {
			return r.withIntervals(ctx, cmp.Or(first, err), chains)
		} else if at == 0 && len(anchors) == 0 {
			r.notef("skipping %s: it has no complete full backup, or no log after it", c.dir)
		}
		for _, anchor := range anchors {
			// This fixes the point even if the user has selected none. Damage in the newest chain
			// then fails the restore, instead of silently restoring the end of an older chain.
			at = until
			r.reset()
			p := &replay{
				opener: r, chain: c, at: at, anchor: anchor, selected: map[kv.KeyspaceID]bool{},
				logged: map[kv.KeyspaceID]*loggedKeyspace{},
			}
			err := p.run(ctx)
			e := kv.AsError(err)
			switch {
			case e == nil && first != nil:
				r.notef("warning: %s; using %s instead, which restores the same point", causeOf(first), p.full.dir)
				return nil
			case e == nil:
				return nil
			case e.Kind != kv.Corruption && e.What != notCovered:
				return e
			}
			first = cmp.Or(first, err)
			if p.broken {
				break
			}
		}
	}
	if at == 0 {
		return kv.Errorf(kv.NotFound, "%s has no restorable point yet: wait until kvcli backup --follow has completed its first full backup", dest)
	}
	if end := endWithin(ctx, chains, at); end != 0 {
		return r.openLog(ctx, dest, chains, end)
	}
	return r.withIntervals(ctx, cmp.Or(first, errNotCovered(at)), chains)
}

// endWithin returns the end of a restorable interval if at stands for the time of that end, or else 0.
func endWithin(ctx context.Context, chains []*logChain, at kv.Timestamp) kv.Timestamp {
	all, _ := newRun(Options{}).intervals(ctx, chains) // the caller reports its own error
	for _, x := range all {
		if x.To < at && x.To.EndOfMillisecond() == at {
			return x.To
		}
	}
	return 0
}

// pathsIn returns the point to restore, and the segments of the full backups that may lead to it,
// best first. Backups that have lost their marker come last.
func (r *opener) pathsIn(ctx context.Context, c *logChain, at kv.Timestamp) (_ kv.Timestamp, anchors []int64, _ error) {
	if err := c.listFulls(ctx); err != nil {
		return 0, nil, err
	}
	tip, err := c.tip(ctx)
	switch {
	case at != 0 && kv.KindOf(err) == kv.Corruption: // the point may not need the last object
	case tip == nil || tip.To < at:
		return at, nil, err
	case at == 0:
		at = tip.To
	}
	for _, f := range slices.Backward(c.fulls) {
		if f.ready <= at {
			anchors = append(anchors, f.segment)
		}
	}
	for _, n := range slices.Backward(c.begun) {
		if slices.ContainsFunc(c.fulls, func(f fullBackup) bool { return f.segment == n }) {
			continue
		}
		if m, err := r.readManifest(ctx, c.dir.Sub(fullDir(n)), manifestName); err == nil && m.Timestamp <= at {
			anchors = append(anchors, n)
		}
	}
	return at, anchors, nil
}

func errNotCovered(at kv.Timestamp) error {
	return (&kv.Error{Kind: kv.NotFound, What: notCovered}).WithMessage("no backup covers %v", at)
}

const notCovered = "a point that is not covered"

// withIntervals adds the restorable intervals to an error that another point in time may avoid.
func (r *opener) withIntervals(ctx context.Context, err error, chains []*logChain) error {
	e := kv.AsError(err)
	if e == nil || e.Kind != kv.Corruption && e.What != notCovered {
		return err
	}
	all, _ := newRun(Options{}).intervals(ctx, chains) // the first error matters more
	var texts []string
	for _, x := range all {
		texts = append(texts, fmt.Sprintf("%s to %s", timeOf(x.From), timeOf(x.To)))
	}
	return kv.Errorf(e.Kind, "%s; select another time with --at (the destination covers %s)", e.Message, cmp.Or(joinLimited(texts), "none"))
}

func timeOf(t kv.Timestamp) string {
	return time.UnixMilli(t.UnixMillis()).UTC().Format("2006-01-02T15:04:05.000Z")
}

// replay reads a log from the segment at which a full backup began.
type replay struct {
	*opener
	chain    *logChain
	at       kv.Timestamp
	anchor   int64
	full     *manifest
	catalog  *manifest
	selected map[kv.KeyspaceID]bool // keyspaces that the restore may need
	logged   map[kv.KeyspaceID]*loggedKeyspace
	changes  *sorter // of the keyspaces with timestamps
	to       scratch
	lost     kv.Timestamp // the last point of the keyspace that was asked for, if it was dropped
	outage   outage       // the last one that began before the restored point
	segment  *segment     // being read
	followed bool         // the next segment ends at or before the restored point
	broken   bool         // the log has failed, so an older full backup cannot help
}

// loggedKeyspace describes what the log adds to a keyspace.
type loggedKeyspace struct {
	saved *keyspace // its part of the full backup; nil if there is none, or the log replaces it
	whole bool      // the log holds the whole keyspace
	// These fields are for revisioned keyspaces.
	history   history
	compacted kv.Revision
	out       *writer
	undated   bool // it has revisions from an outage that includes the restored point
}

func (p *replay) run(ctx context.Context) (err error) {
	dir := p.chain.dir.Sub(fullDir(p.anchor))
	if p.full, err = p.openSealed(ctx, dir); kv.KindOf(err) == kv.NotFound {
		return damaged(dir.Path(manifestName), "is missing")
	} else if err != nil {
		return err
	}
	p.to = newScratch(p.scratchKeys)
	p.changes = p.newSorter(p.scratchKeys, takeNewer)
	p.to.ID = p.full.ID ^ uint64(p.at)
	var layers []layer
	for _, k := range p.full.Keyspaces {
		l := &loggedKeyspace{saved: k}
		p.logged[k.ID] = l
		if k.History != nil {
			l.history.Revision = k.History.Revision
		}
		if p.selects(k) {
			layers = append(layers, layer{k, p.full})
		}
	}
	if err := p.check(ctx, layers, []*manifest{p.full}); err != nil {
		return err
	}
	p.phase("checked", 0)
	if err := p.readLog(ctx); kv.KindOf(err) == kv.Corruption {
		return &damageError{cause: kv.AsError(err).Message}
	} else if err != nil {
		return err
	}
	return p.assemble(ctx)
}

// readLog reads the segments up to the restore's timestamp, and checks that each continues the one
// before it (rule N8).
func (p *replay) readLog(ctx context.Context) error {
	var last *segment
	for next := p.anchor; ; next = last.Last + 1 {
		segments, err := p.chain.segmentsFrom(ctx, next)
		p.broken = len(segments) == 0
		if err != nil {
			return err
		} else if len(segments) == 0 {
			return errNotCovered(p.at)
		}
		p.Summary.Files++
		for _, s := range segments {
			if last == nil &&
				(s.Cluster != p.full.Cluster || s.Recipients != p.full.Recipients || s.To > p.full.Timestamp ||
					p.full.Timestamp > p.at || p.full.Base != nil || p.full.Only != "") {
				return damaged(s.path, "does not continue %s: one of them belongs to another chain", p.full.dir)
			} else if last != nil && !s.follows(last) {
				return damaged(s.path, "does not continue %s: one of them belongs to another chain", last.path)
			}
			// Each segment is applied one step late, because the end of the next one decides which
			// of its revisions precede the point (see cutoff).
			if last != nil {
				if err := p.apply(ctx, last, s.To <= p.at); err != nil {
					return err
				}
			}
			last = s
			if s.To >= p.at {
				return p.apply(ctx, s, false)
			}
		}
	}
}

// apply adds the changes of a segment. followed means that the next one ends by the restored point.
func (p *replay) apply(ctx context.Context, s *segment, followed bool) error {
	p.segment = s
	p.followed = followed
	onRecord := func(x *record) error { return p.addRecord(ctx, x) }
	if err := p.chain.readSegment(ctx, s, p.keys, onRecord, p.addNote); err != nil {
		return err
	} else if p.catalog == nil {
		return damaged(s.path, "has no catalog, so %s does not belong to it", p.full.dir)
	}
	for _, f := range s.Files {
		p.Summary.Bytes += f.Bytes
		p.advance(f.Keys, f.Bytes)
	}
	return nil
}

func (p *replay) addRecord(ctx context.Context, x *record) error {
	id := x.Key.Keyspace()
	if x.written > p.at || p.catalog == nil {
		return nil
	}
	if p.catalog.Index != nil && id == p.catalog.Index.ID {
		if life := lifetimeOf(x); p.selected[life.Key.Keyspace()] {
			return p.lifetimes.add(ctx, life)
		}
		return nil
	}
	// A new keyspace's note and its first records come from different workers, in any order.
	l := p.keyspace(id)
	switch {
	case !p.selected[id]:
		return nil
	case !id.Revisioned() && (l.saved == nil || x.written > p.full.Timestamp):
		// The log is read from before the full backup's timestamp, so its first changes are already
		// in that backup. The next case skips those by their revisions.
		p.Summary.Keys++
		return p.changes.add(ctx, *x)
	case id.Revisioned() && (l.saved == nil || x.ModRevision > l.saved.History.Revision) &&
		x.ModRevision <= p.cutoff(id, x.written):
		if l.out == nil {
			l.out = p.to.writer(&keyspace{ID: id})
			l.out.unordered = true
			l.out.file.Range = int(p.Summary.Keys) // a second copy needs other names
		}
		p.Summary.Keys++
		x.Key = stripKeyspace(x.Key)
		return l.out.add(ctx, x)
	}
	return nil
}

func (p *replay) keyspace(id kv.KeyspaceID) *loggedKeyspace {
	if p.logged[id] == nil {
		p.logged[id] = &loggedKeyspace{}
	}
	return p.logged[id]
}

func (p *replay) addNote(n *note, at kv.Timestamp) {
	switch l := p.keyspace(n.Keyspace); {
	case at > p.at:
	case n.Catalog != nil:
		p.setCatalog(n.Catalog, at)
	case n.Outage != 0:
		p.outage = outage{at, n.Outage}
	case n.History != nil:
		p.addHistory(n, at)
	case n.Begin:
		l.whole = true
	}
}

func (p *replay) setCatalog(m *manifest, at kv.Timestamp) {
	for _, k := range m.Keyspaces {
		p.selected[k.ID] = p.selects(k)
	}
	for i := 0; p.catalog != nil && i < len(p.catalog.Keyspaces); i++ {
		k := p.catalog.Keyspaces[i]
		if m.find(k.ID) != nil || !p.selects(k) {
			continue
		}
		// The last changes of a dropped keyspace cannot be read, so it may have existed until the
		// follower saw the drop. That is much later if the follower was down.
		p.lost = at - 1
		if p.at <= m.Timestamp && !p.latest {
			p.doubts = append(p.doubts, fmt.Sprintf("keyspace %q may still have existed at that time, but it was dropped before the backup process read it again: its last restorable point is %v", k.Name, p.lost))
		}
	}
	p.catalog = m
}

// assemble stacks the log of each keyspace on its part of the full backup.
func (p *replay) assemble(ctx context.Context) error {
	changes, err := p.changes.byKeyspace(ctx, p.to)
	if err != nil {
		return err
	}
	m := p.to.manifest
	m.Cluster = p.catalog.Cluster
	m.Timestamp = p.at
	m.Keyspaces = p.catalog.Keyspaces
	m.Index = p.catalog.Index
	m.Users = p.catalog.Users
	m.Skipped = p.catalog.Skipped
	for _, k := range m.Keyspaces {
		l := p.keyspace(k.ID)
		if k.History != nil {
			l.history.Keep = k.History.Keep
			k.History = &l.history
		}
		switch {
		case !p.selects(k):
			continue
		case l.saved == nil && !l.whole:
			return damaged(p.full.dir.Path(manifestName), "lacks keyspace %q", k.Name)
		case l.out != nil:
			if changes[k.ID], err = l.out.finishLayer(ctx); err != nil {
				return err
			}
		}
		p.doubtOutage(k)
		if logged, ok := changes[k.ID]; ok {
			k.Files = logged.Files
		}
		s := source{from: stack{{k, m}}, compacted: l.compacted}
		if l.saved != nil {
			s.from = stack{{l.saved, p.full}, {k, m}}
		}
		p.sources = append(p.sources, s)
	}
	p.newest = m
	switch {
	case p.only == "" || len(p.sources) > 0:
		return nil
	case p.lost != 0:
		return kv.Errorf(kv.NotFound, "keyspace %q was dropped before %v: to restore its last state, use --at %d (%s)", p.only, p.at, uint64(p.lost), timeOf(p.lost))
	}
	return kv.Errorf(kv.NotFound, "there was no keyspace %q at %v, only %q: if it was dropped, select an earlier time with --at", p.only, p.at, m.names())
}
