package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// logBytesDefault is the least size of the log since the last full backup that starts a new one.
	logBytesDefault = 64 << 20
	// A pack replaces up to packObjects objects, of packBytes in total. An object of a quarter of
	// that size is not packed again, which limits how often a change is copied.
	packObjects = 64
	packBytes   = 8 << 20
)

// upkeep runs beside a session. It takes the full backups of its chain, packs the log, and prunes
// the destination.
type upkeep struct {
	*follower
	chain *logChain
	// wantsAnchor asks the session for a segment with a catalog, whose number it sends to anchors.
	wantsAnchor atomic.Bool
	anchors     chan int64
	ready       atomic.Uint64          // the timestamp from which the end of the log is restorable, or 0
	end         atomic.Pointer[moment] // of the log
	abandoned   int64                  // full backups up to this segment cannot be resumed
}

// run returns the reason for which the session must end.
func (u *upkeep) run(ctx context.Context) error {
	every := upkeepTicks * u.tick
	if u.Keep != 0 {
		every = max(min(every, u.Keep/4), u.tick)
	}
	for pause := time.Duration(0); u.router.Wait(ctx, pause); {
		if err := u.round(ctx); errors.Is(err, errOvertaken) {
			return err
		} else if err != nil && ctx.Err() == nil {
			u.notef("maintaining %s failed, and will be tried again: %s", u.dest, kv.AsError(err).Message)
			u.makeRoom(ctx, err)
			pause = min(every, quietTicks*u.tick)
		} else {
			pause = every
		}
	}
	return errClosed
}

func (u *upkeep) round(ctx context.Context) error {
	c := u.chain
	chains, err := chainsIn(ctx, u.dest)
	if len(chains) > 0 && chains[len(chains)-1].number > c.number {
		return errOvertaken
	} else if err != nil {
		return err
	}
	tip, err := c.tip(ctx)
	if err != nil || tip == nil {
		return err
	}
	if err := c.listFulls(ctx); err != nil {
		return err
	}
	stretches := c.stretches()
	stretch := stretches[len(stretches)-1]
	fulls := c.fullsIn(stretch)
	if len(fulls) == 0 {
		u.ready.Store(0)
		if len(c.fulls) > 0 {
			u.notef("objects are missing in %s before %s: taking a full backup", c.dir.Sub(logName), stretch[0].Name)
		}
		return u.takeFull(ctx, stretch[0].first)
	}
	newest := fulls[len(fulls)-1]
	u.ready.Store(uint64(fulls[0].ready))
	damage, err := u.pack(ctx, stretch)
	if u.Keep != 0 && fulls[0].ready <= tip.To {
		err = errors.Join(err, u.prune(ctx, chains, tip.To))
	}
	due, bad := u.fullIsDue(ctx, newest, stretch, tip.To)
	if due || damage >= newest.segment { // later points must not depend on a damaged object
		bad = u.takeFull(ctx, newest.segment+1)
	}
	return errors.Join(err, bad)
}

// fullIsDue reports whether the log since a full backup is larger than that backup, or is as long
// as the period to keep, or the backup has lost its manifest.
func (u *upkeep) fullIsDue(ctx context.Context, f fullBackup, log []logObject, now kv.Timestamp) (bool, error) {
	intact, err := u.chain.dir.Sub(fullDir(f.segment)).Exists(ctx, manifestName)
	if err != nil {
		return false, err
	}
	parts, err := u.chain.dir.Sub(partsName).List(ctx)
	var size int64
	for _, e := range parts {
		if n := numbers(partName, e.Name); n != nil && n[0] > f.segment {
			size += e.Bytes
		}
	}
	for _, x := range log {
		if x.first > f.segment {
			size += x.Bytes
		}
	}
	old := u.Keep != 0 && now.UnixMillis()-f.ready.UnixMillis() >= u.Keep.Milliseconds()
	return err == nil && (!intact || old || size >= max(f.bytes, u.logBytes)), err
}

// anchor makes the session write a segment with a catalog, and returns its number.
func (u *upkeep) anchor(ctx context.Context) (int64, error) {
	u.wantsAnchor.Store(true)
	select {
	case n := <-u.anchors:
		return n, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// takeFull resumes the newest full backup that began at or after the segment from, or begins one.
func (u *upkeep) takeFull(ctx context.Context, from int64) (err error) {
	var f fullBackup
	if n := len(u.chain.begun); n > 0 && u.chain.begun[n-1] >= max(from, u.abandoned+1) {
		f.segment = u.chain.begun[n-1]
	} else if f.segment, err = u.anchor(ctx); err != nil {
		return err
	}
	dir := u.chain.dir.Sub(fullDir(f.segment))
	o := u.Options
	o.Note = func(text string) { u.notef("%s", text) }
	o.AcceptLoss = true // the log has the keyspaces that the backup skips
	t := &taker{cluster: cluster{newRun(o), u.router}}
	t.keys = u.keys
	t.continues = *u.end.Load()
	if err := t.survey(ctx); err != nil {
		return err
	}
	m, err := t.begin(ctx, dir)
	if err == nil {
		err = t.save(ctx, m)
	}
	if kv.KindOf(err) == kv.Exists { // another follower, or this one before a crash, may have completed it
		if complete, bad := u.openManifest(ctx, dir); bad == nil {
			m, err = complete, complete.checkSizes(ctx, "a new full backup will be taken")
		}
	}
	if err != nil {
		if isHopeless(err) {
			discard(ctx, dir)
		}
		if isHopeless(err) || kv.KindOf(err) == kv.Exists || kv.KindOf(err) == kv.Corruption {
			u.abandoned = f.segment
		}
		return err
	}
	// The backup lacks the keyspaces that were dropped while it ran, so it is used only for later
	// points (rule N5). A whole millisecond can be written as a time of day.
	now, err := u.present(ctx)
	if err != nil {
		return err
	}
	f.ready = kv.MakeTimestamp(now.UnixMillis()+1, 0)
	f.bytes = m.summary().Bytes
	if err := u.chain.dir.Create(ctx, f.marker(), nil); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	u.ready.CompareAndSwap(0, uint64(f.ready))
	u.notef("the full backup %s is complete, with %d keys in %d bytes", dir, m.summary().Keys, f.bytes)
	_, err = u.anchor(ctx) // in a quiet cluster, the log would otherwise reach f.ready only later
	return err
}

// pack replaces runs of small objects with one object each. It leaves the last two objects alone,
// and removes objects in order, both of which tail.append relies on. It returns the last segment of
// the last run that has a damaged object, or -1.
func (u *upkeep) pack(ctx context.Context, log []logObject) (damage int64, _ error) {
	damage = -1
	tip := log[len(log)-1].last
	spare := slices.DeleteFunc(slices.Clone(u.chain.spare), func(x logObject) bool { return x.last >= tip })
	if err := u.removeFromLog(ctx, spare); err != nil {
		return damage, err
	}
	var group []logObject
	var size int64
	for _, x := range log[:max(len(log)-2, 0)] {
		large := x.Bytes >= packBytes/4
		if !large {
			group, size = append(group, x), size+x.Bytes
		}
		if large || size >= packBytes*3/4 || len(group) == packObjects {
			if err := u.writePack(ctx, group); kv.KindOf(err) == kv.Corruption {
				u.notef("warning: %s; the points from there to the next full backup cannot be restored", kv.AsError(err).Message)
				damage = group[len(group)-1].last
			} else if err != nil {
				return damage, err
			}
			group, size = nil, 0
		}
	}
	return damage, nil
}

// writePack copies segments without decrypting them, and joins those that have no changes.
func (u *upkeep) writePack(ctx context.Context, group []logObject) error {
	if len(group) < 2 {
		return nil
	}
	var all []*segment
	for _, x := range group {
		segments, err := u.chain.read(ctx, x)
		if err != nil {
			return err
		}
		for _, s := range segments {
			if err := u.chain.inspect(s); err != nil {
				return err
			}
			if len(all) == 0 {
				all = append(all, s)
				continue
			}
			switch last := all[len(all)-1]; {
			case s.Last <= last.Last: // two packs overlap
			case !s.follows(last):
				return damaged(s.path, "does not continue %s", last.path)
			case len(s.Files) == 0 && len(last.Files) == 0:
				last.Last = s.Last
				last.To = s.To
				last.Timeline = s.Timeline
			default:
				all = append(all, s)
			}
		}
	}
	var b []byte
	for _, s := range all {
		b = s.append(b)
	}
	err := u.chain.dir.Sub(logName).Create(ctx, logObjectName(all[0].First, all[len(all)-1].Last), b)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return u.removeFromLog(ctx, group) // only now, so that every segment is in some object (rule N6)
}

func (u *upkeep) removeFromLog(ctx context.Context, objects []logObject) error {
	for _, x := range objects {
		if err := u.chain.dir.Sub(logName).Remove(ctx, x.Name); err != nil {
			return err
		}
	}
	return nil
}

// makeRoom prunes the destination if a write has failed because it is full. Pruning otherwise waits
// for a segment and a full backup of the current chain, for which there may be no space.
func (u *upkeep) makeRoom(ctx context.Context, failure error) {
	if u.Keep == 0 || kv.KindOf(failure) != kv.DiskFull {
		return
	}
	var all []Interval
	chains, err := chainsIn(ctx, u.dest)
	if err == nil {
		all, err = u.intervals(ctx, chains)
	}
	if err == nil && len(all) > 0 {
		err = u.prune(ctx, chains, all[len(all)-1].To)
	}
	if err != nil && ctx.Err() == nil {
		u.notef("pruning %s failed: %s", u.dest, kv.AsError(err).Message)
	}
}

// prune finds the full backup that the oldest kept point needs, and deletes everything before it
// (rule N7). It counts back from the end of the log, so that an outage deletes nothing, and at most
// from this machine's time, so that a jump of the cluster's clock deletes nothing.
func (u *upkeep) prune(ctx context.Context, chains []*logChain, end kv.Timestamp) error {
	oldest := kv.MakeTimestamp(max(min(end.UnixMillis(), time.Now().UnixMilli())-u.Keep.Milliseconds(), 0), 0)
	for i, c := range slices.Backward(chains) {
		if err := c.listFulls(ctx); err != nil {
			return err
		}
		f, ok := c.fullAt(oldest)
		if !ok {
			continue
		}
		// Older backups are about to be deleted, so first make sure that this one can replace them.
		if len(c.begun) > 0 && c.begun[0] < f.segment || i > 0 {
			if err := u.checkFull(ctx, c, f); kv.KindOf(err) == kv.Corruption || kv.KindOf(err) == kv.NotFound {
				u.notef("warning: keeping the data before a full backup that cannot be used: %s", kv.AsError(err).Message)
				return nil
			} else if err != nil {
				return err
			}
		}
		for _, old := range chains[:i] {
			if err := u.removeChain(ctx, old); err != nil {
				return err
			}
		}
		return c.removeBefore(ctx, f.segment)
	}
	return nil
}

// checkFull checks that a full backup is of this cluster, and still has all its files.
func (u *upkeep) checkFull(ctx context.Context, c *logChain, f fullBackup) error {
	m, err := u.openManifest(ctx, c.dir.Sub(fullDir(f.segment)))
	if err != nil {
		return err
	} else if m.Cluster != u.end.Load().cluster {
		return damaged(m.dir.String(), "is a backup of another cluster")
	}
	return m.checkSizes(ctx, "copy it back, or wait for the next full backup")
}

// removeChain deletes a chain, unless it is of another cluster.
func (u *upkeep) removeChain(ctx context.Context, c *logChain) error {
	if end, err := u.lastIntact(ctx, c); err != nil || end != nil && end.Cluster != u.end.Load().cluster {
		return err
	}
	return c.dir.Remove(ctx, "./") // the markers go first, because their names sort first
}

// removeBefore deletes the full backups and the log before a segment.
//
// The markers go first, so that an interrupted deletion leaves no backup that is marked as complete
// but lacks files. The log is removed in order, on which tail.append relies.
func (c *logChain) removeBefore(ctx context.Context, segment int64) error {
	var names []string
	for _, f := range c.fulls {
		if f.segment < segment {
			names = append(names, f.marker())
		}
	}
	for _, n := range c.begun {
		if n < segment {
			names = append(names, fullDir(n))
		}
	}
	parts, err := c.dir.Sub(partsName).List(ctx)
	if err == nil {
		err = c.listLog(ctx)
	}
	for _, x := range c.log {
		if x.last < segment {
			names = append(names, logName+"/"+x.Name)
		}
	}
	for _, e := range parts {
		if n := numbers(partName, e.Name); n != nil && n[0] < segment {
			names = append(names, partsName+"/"+e.Name)
		}
	}
	for i := 0; i < len(names) && err == nil; i++ {
		err = c.dir.Remove(ctx, names[i])
	}
	return err
}
