package backup

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// What selects the contents of a backup.
type What struct {
	At            kv.Timestamp // 0 means now
	Since         string       // directory of the base backup; empty for a full backup
	Keyspace      string       // empty means all
	WithoutExpiry bool
}

// taker holds the state of one backup run.
type taker struct {
	cluster
	What
	base      *manifest // nil for a full backup
	topology  *kv.Topology
	lifetimes lifetimes
}

// task is the key range of a keyspace that one worker copies.
type task struct {
	layer
	number  int
	span    kv.Span
	files   []file
	dropped bool // the keyspace was dropped during the backup
}

// Take writes a backup to a new or empty directory, or resumes an unfinished backup in that
// directory.
func Take(ctx context.Context, r *router.Router, dir string, what What, o Options) (_ Summary, err error) {
	t := &taker{cluster: cluster{newRun(o), r}, What: what}
	if what.Since != "" {
		if t.base, err = openManifest(what.Since); err != nil {
			return Summary{}, err
		}
		if err := t.base.checkSizes(); err != nil {
			return Summary{}, err
		}
		defer r.Hold(t.base.Timestamp).Release()
	}
	if t.topology, err = t.cluster.topology(ctx, ""); err != nil {
		return Summary{}, err
	}
	locked, err := lockDirectory(dir)
	if err != nil {
		return Summary{}, err
	}
	defer func() { _ = locked.Close() }() // the directory is synced separately, so ignore errors
	m, err := t.resume(dir)
	if m == nil && err == nil {
		if m, err = t.plan(ctx, dir); err == nil {
			err = cmp.Or(m.write(planName), locked.Sync())
		}
	}
	if err != nil {
		return Summary{}, err
	}
	defer r.Hold(m.Timestamp).Release()
	for _, k := range m.Keyspaces {
		if k.History != nil && !k.History.Keep.Off() {
			defer t.holdCompaction(ctx, k.definition())()
		}
	}
	if err = t.copyAll(ctx, m); err == nil {
		err = t.checkTimestamp(m)
	}
	if err != nil {
		if k := kv.KindOf(err); k == kv.TooOld || k == kv.Invalid {
			discard(dir)
		}
		return Summary{}, err
	}
	return m.summary(), m.complete(locked)
}

// checkTimestamp rejects an empty backup at a timestamp long in the past. Nodes serve such reads
// until they first collect garbage, so a mistyped year would otherwise produce an empty backup that
// looks valid.
func (t *taker) checkTimestamp(m *manifest) error {
	old := t.topology.Heard.UnixMillis()-m.Timestamp.UnixMillis() > kv.RetentionMin.Milliseconds()
	if t.At != 0 && old && m.Base == nil && m.summary().Keys == 0 {
		return kv.Errorf(kv.TooOld, "there were no keys at %v: specify a later time, within the retention period", t.At)
	}
	return nil
}

// discard removes a backup that can never be completed, so that the next run starts over. The plan
// is removed last because its name sorts last.
func discard(dir string) {
	entries, _ := os.ReadDir(dir) // the next run reports any leftovers
	for _, e := range entries {
		if ownName.MatchString(e.Name()) {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

func (t *taker) copyAll(ctx context.Context, m *manifest) (err error) {
	if t.lifetimes, err = t.readLifetimes(ctx, m); err != nil {
		return err
	}
	var histories, ranges []*task
	for _, k := range m.Keyspaces {
		if k.History != nil {
			if l := (layer{k, m}); !l.saved() {
				k.Files = nil
				histories = append(histories, &task{layer: l})
			}
			continue
		}
		for i, s := range between(k.Bounds) {
			ranges = append(ranges, &task{layer: layer{k, m}, number: i, span: s})
		}
	}
	t.phase("saved", t.estimate(m))
	// Copy histories first and record them in the plan, because a GC hold does not prevent their
	// compaction.
	if len(histories) > 0 {
		if err := t.work(ctx, m, histories); err != nil {
			return err
		}
		if err := m.write(planName); err != nil {
			return err
		}
	}
	return t.work(ctx, m, ranges)
}

// saved reports whether an earlier run saved this history completely and its files are intact.
func (l layer) saved() bool {
	return len(l.Files) > 0 && stack{l}.eachChange(func(*record) error { return nil }) == nil
}

// work runs tasks and adds their files to the manifest.
func (t *taker) work(ctx context.Context, m *manifest, tasks []*task) error {
	if err := parallel(ctx, t.Workers, tasks, t.copy); err != nil {
		return err
	}
	for _, x := range tasks {
		x.Files = append(x.Files, x.files...)
		if i := slices.Index(m.Keyspaces, x.keyspace); x.dropped && i >= 0 {
			t.notef("skipping keyspace %q: it was dropped during the backup", x.Name)
			m.Keyspaces = slices.Delete(m.Keyspaces, i, i+1)
		}
	}
	return nil
}

func (t *taker) estimate(m *manifest) (total int64) {
	for i := range t.topology.Partitions {
		if p := &t.topology.Partitions[i]; m.Base == nil && m.find(p.Descriptor.Keyspace) != nil {
			total += p.Bytes
		}
	}
	return total
}

func (t *taker) copy(ctx context.Context, x *task) (err error) {
	if x.History != nil {
		err = t.copyHistory(ctx, x)
	} else {
		err = t.copyRange(ctx, x)
	}
	if kv.KindOf(err) == kv.NotFound && t.Keyspace == "" {
		if now, bad := t.cluster.topology(ctx, ""); bad == nil && named(now, x.Name).ID != x.ID {
			x.dropped = true
			return nil
		}
	}
	return err
}

func (t *taker) copyRange(ctx context.Context, x *task) error {
	w := &writer{layer: x.layer, limit: t.fileBytes, file: file{Range: x.number, Start: x.span.Start}}
	defer func() { x.files = w.done; w.abandon() }()
	for { // reuse the intact files of an earlier run
		f, err := x.read(&w.file, func(record) bool { return ctx.Err() == nil })
		if err != nil || ctx.Err() != nil {
			break
		}
		t.advance(f.Keys, f.Bytes)
		if w.next(f); bytes.Equal(f.End, x.span.End) {
			return nil
		}
	}
	q := kv.Scan{Span: fullSpan(x.ID, kv.Span{Start: w.file.Start, End: x.span.End}), Timestamp: x.backup.Timestamp, After: kv.Timestamp(x.After)}
	for rows, err := range t.pages(ctx, q) {
		if err != nil {
			return x.explain(kv.AsError(err))
		}
		var size int64
		for i := range rows {
			r := t.lifetimes.record(&rows[i])
			if err := w.add(&r); err != nil {
				return err
			}
			size += r.size()
		}
		t.advance(int64(len(rows)), size)
	}
	return w.finish(x.span.End)
}

// explain adds a remedy to the error of a rejected scan.
func (x *task) explain(e *kv.Error) error {
	switch {
	case e.Kind == kv.TooOld && e.Oldest > x.backup.Timestamp:
		return kv.Errorf(kv.TooOld, "keyspace %q retains no data before %v, but the backup's timestamp is %v: back up a later timestamp", x.Name, e.Oldest, x.backup.Timestamp)
	case e.Kind == kv.TooOld:
		return kv.Errorf(kv.TooOld, "keyspace %q retains no data before %v, but the base backup was taken at %v: take a full backup, and make the retention longer "+
			"than the time between two backups (kvcli keyspace set %s --retention)", x.Name, e.Oldest, kv.Timestamp(x.After), x.Name)
	case e.Kind == kv.Invalid && x.After != 0:
		return kv.Errorf(kv.Invalid, "a node does not support incremental backups (%s): upgrade all nodes, or take a full backup", e.Message)
	}
	return e
}
