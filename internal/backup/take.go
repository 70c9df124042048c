package backup

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// What selects the contents of a backup.
type What struct {
	At            kv.Timestamp // 0 means now
	Since         string       // location of the base backup; empty for a full backup
	Keyspace      string       // empty means all
	WithoutExpiry bool
}

// taker holds the state of one backup run.
type taker struct {
	cluster
	What
	base      *manifest // nil for a full backup
	continues moment    // of the base or the log; zero if there is neither
	topology  *kv.Topology
	clock     func() (*kv.ClusterTime, error)
	// lifetimesFrom is kv.Topology.LifetimesFrom. It is 0 if the backup takes no lifetimes from the keys.
	lifetimesFrom kv.Timestamp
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
// directory. Like every location in this package, dir may also be s3://bucket/prefix.
func Take(ctx context.Context, r *router.Router, dir string, what What, o Options) (Summary, error) {
	t := &taker{cluster: cluster{newRun(o), r}, What: what}
	to, err := t.open(dir)
	if err != nil {
		return Summary{}, err
	}
	if what.Since != "" {
		if err := t.openBase(ctx); err != nil {
			return Summary{}, err
		}
		defer r.Hold(t.base.Timestamp).Release()
	}
	if err := t.survey(ctx); err != nil {
		return Summary{}, err
	}
	if blob.IsURL(dir) {
		release, err := to.Claim(ctx, o.SoleWriter, t.notef)
		if err != nil {
			return Summary{}, err
		}
		defer release()
	} else {
		locked, err := lockDirectory(dir)
		if err != nil {
			return Summary{}, err
		}
		defer func() { _ = locked.Close() }() // nothing is written through it
	}
	m, err := t.take(ctx, to)
	for isUpgrade(err) {
		t.notef("starting over: %s", kv.AsError(err).Message)
		t.losses = nil
		if err = t.survey(ctx); err == nil {
			m, err = t.take(ctx, to)
		}
	}
	if err != nil {
		return Summary{}, err
	}
	if m.Only == "" {
		t.report(ctx, kv.BackupReport{Destination: absolute(to), Restorable: m.Timestamp})
	}
	for _, k := range m.Keyspaces {
		t.noteReached(k, m.Timestamp)
	}
	if len(m.Skipped) > 0 {
		t.losef("the backup lacks the keyspaces %q, which were being imported or dropped", m.Skipped)
	}
	return m.summary(), t.checkLosses("everything else is saved in " + to.String() + ", and can be restored: take another backup, or add --accept-loss to allow this")
}

// take begins or resumes a backup, and removes it if it can never be completed.
func (t *taker) take(ctx context.Context, dir blob.Dir) (*manifest, error) {
	m, err := t.begin(ctx, dir)
	if err != nil {
		return nil, err
	}
	if err = t.save(ctx, m); isHopeless(err) {
		discard(ctx, dir)
	}
	return m, err
}

// survey fetches the topology. If keys can expire, it waits out a doubt about the time, so that the backup
// does not get a timestamp from before the outage.
func (t *taker) survey(ctx context.Context) (err error) {
	if !t.WithoutExpiry {
		if t.lifetimesFrom, err = t.awaitConversion(ctx); err != nil {
			return err
		}
	}
	if t.topology, err = t.cluster.topology(ctx, ""); err != nil {
		return err
	}
	if now, err := t.timeAndVersion(ctx); err != nil || !now.Time.Provisional(t.At) || !t.expectsTTLs(ctx) {
		return err
	}
	if _, err := t.clusterTime(ctx, t.At); err != nil {
		return err
	}
	t.topology, err = t.cluster.topology(ctx, "")
	return err
}

func (t *taker) openBase(ctx context.Context) error {
	dir, err := t.open(t.Since)
	if err != nil {
		return err
	}
	if t.base, err = t.openManifest(ctx, dir); err != nil {
		return err
	}
	t.continues = t.base.moment()
	return t.base.checkSizes(ctx, "take a full backup, without --since")
}

// save carries out a plan.
func (t *taker) save(ctx context.Context, m *manifest) (failure error) {
	hold := t.router.ResumeHold(m.Timestamp)
	defer func() {
		if failure != nil { // the backup may be resumed
			hold.Abandon()
		}
		hold.Release()
	}()
	m.verify = func(ctx context.Context) error {
		_, err := t.locate(ctx, 0, t.continues, m.moment())
		if err == nil && !m.Lifetimes && !m.WithoutExpiry {
			err = t.checkIndexed(ctx)
		}
		return err
	}
	if err := m.verify(ctx); err != nil {
		return err
	}
	if err := t.saveSettings(ctx, m); err != nil {
		return err
	}
	for _, k := range m.Keyspaces {
		if k.History != nil && !k.History.Keep.Off() {
			defer t.holdCompaction(ctx, k.definition())()
		}
	}
	if err := t.copyAll(ctx, m); err != nil {
		return err
	}
	if err := t.checkTimestamp(m); err != nil {
		return err
	}
	return m.complete(ctx)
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

func (t *taker) copyAll(ctx context.Context, m *manifest) error {
	t.clock = t.lazyClock(ctx, m.Timestamp)
	var histories, ranges []*task
	for _, k := range m.all() {
		if k.History != nil {
			if l := (layer{k, m}); !l.saved(ctx) {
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
		// A bucket may forbid replacing objects. A resumed run then copies the histories again.
		if err := m.dir.Replace(ctx, planName, m.public().encode()); err != nil && kv.KindOf(err) != kv.Denied {
			return err
		}
	}
	return t.work(ctx, m, ranges)
}

// saved reports whether an earlier run saved this history completely and its files are intact.
func (l layer) saved(ctx context.Context) bool {
	for i := range l.Files {
		if found, err := l.inspect(ctx, &l.Files[i]); err != nil || found.BodyCRC != l.Files[i].CRC {
			return false
		}
	}
	return len(l.Files) > 0
}

// work runs tasks and adds their files to the manifest.
func (t *taker) work(ctx context.Context, m *manifest, tasks []*task) error {
	if err := parallel(ctx, t.Workers, tasks, t.copy); err != nil {
		return err
	}
	for _, x := range tasks {
		for _, f := range x.files {
			f.Start = nil
			f.End = nil
			x.Files = append(x.Files, f)
		}
		if x.dropped {
			t.skipDropped(m, x.keyspace)
		}
	}
	return nil
}

func (t *taker) skipDropped(m *manifest, k *keyspace) {
	if i := slices.Index(m.Keyspaces, k); i >= 0 {
		m.Keyspaces = slices.Delete(m.Keyspaces, i, i+1)
		m.Skipped = append(m.Skipped, k.Name)
	} else if k == m.Index {
		m.Index = nil
		t.losef("the backup lacks the expiry times, so restored keys never expire")
	} else {
		return
	}
	t.notef("skipping keyspace %q: it was dropped during the backup", k.Name)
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
	if kv.KindOf(err) == kv.NotFound && x.keyspace == x.backup.Index {
		err = cmp.Or(t.checkIndexed(ctx), err)
	}
	if kv.KindOf(err) == kv.NotFound && t.Keyspace == "" {
		if now, bad := t.cluster.topology(ctx, ""); bad == nil && named(now, x.Name).ID != x.ID {
			x.dropped = true
			return nil
		}
	}
	return err
}

// copyRange copies a key range, and reuses the intact files of an earlier run. Those may be
// encrypted, so it finds the key at which they end by counting the keys in the cluster.
func (t *taker) copyRange(ctx context.Context, x *task) error {
	w := &writer{layer: x.layer, limit: t.fileBytes, file: file{Range: x.number}}
	if x.LookedUp { // an earlier release that resumes the backup must find all of these entries or none
		w.limit = math.MaxInt64
	}
	defer func() { x.files = w.done }()
	var saved int64
	for {
		found, err := x.inspect(ctx, &w.file)
		if kv.KindOf(err) == kv.Corruption {
			break
		} else if err != nil {
			return err
		}
		t.advance(found.Keys, found.Raw)
		w.next(found.file())
		if found.Last {
			return nil
		}
		saved += found.Keys
	}
	rest, err := t.skip(ctx, x, saved)
	if err != nil {
		return err
	}
	w.file.Start = rest.Start
	for records, err := range t.scan(ctx, x, rest, false) {
		var size int64
		for i := 0; i < len(records) && err == nil; i++ {
			err = w.add(ctx, &records[i])
			size += records[i].size()
		}
		if err != nil {
			return err
		}
		t.advance(int64(len(records)), size)
	}
	return w.finish(ctx, x.span.End)
}

// skip returns the part of a task's span that follows its first n records.
//
// A scan at the backup's timestamp returns the same records in every run, so a count identifies the
// position. Entries of the expiry index are read with their values, which decide whether the backup
// has them. A file that is not the last is always followed by a record (see writer.add), so
// reaching the end means that the cluster's data differs.
func (t *taker) skip(ctx context.Context, x *task, n int64) (kv.Span, error) {
	if n == 0 {
		return x.span, nil
	}
	for records, err := range t.scan(ctx, x, x.span, x.keyspace != x.backup.Index) {
		if err != nil {
			return kv.Span{}, err
		}
		if n < int64(len(records)) {
			return kv.Span{Start: records[n].Key, End: x.span.End}, nil
		}
		n -= int64(len(records))
	}
	return kv.Span{}, errHopeless("the unfinished backup has more keys of keyspace %q than the cluster: run the command again to start over", x.Name)
}

// scan returns the records that a task saves from a span, a page at a time.
func (t *taker) scan(ctx context.Context, x *task, span kv.Span, keysOnly bool) iter.Seq2[[]record, error] {
	m := x.backup
	if x.LookedUp {
		return t.lookedUp(ctx, m, span)
	}
	q := kv.Scan{Span: fullSpan(x.ID, span), Timestamp: m.Timestamp, After: kv.Timestamp(x.After), KeysOnly: keysOnly}
	q.Lifetimes = m.Lifetimes && !keysOnly
	return func(yield func([]record, error) bool) {
		var records []record
		for rows, err := range t.pages(ctx, q) {
			if err != nil {
				err = x.explain(kv.AsError(err))
			}
			records = records[:0]
			for i := 0; i < len(rows) && err == nil; i++ {
				r := record{
					KeyValue: kv.KeyValue{Key: stripKeyspace(rows[i].Key), Value: rows[i].Value},
					deleted:  rows[i].Version == 0,
				}
				if m.Index != nil || x.holdsRequests() { // a restore needs no other versions
					r.written = rows[i].Version
				}
				err = r.setLifetime(rows[i].Life, t.clock)
				if x.keyspace == m.Index {
					if err = summarizeEntry(&r, t.clock); err != nil || !m.needsEntry(&r) {
						continue
					}
				}
				records = append(records, r)
			}
			if !yield(records, err) {
				return
			}
		}
	}
}

// explain adds a remedy to the error of a rejected scan.
func (x *task) explain(e *kv.Error) error {
	switch {
	case e.Kind == kv.TooOld && x.keyspace == x.backup.Index:
		return kv.Errorf(kv.TooOld, "key expiry times are not retained before %v: back up a later timestamp, or add --without-expiry; "+
			"to retain them longer, use kvcli keyspace set %s --retention", e.Oldest, x.Name)
	case e.Kind == kv.TooOld && e.Oldest > x.backup.Timestamp:
		return kv.Errorf(kv.TooOld, "keyspace %q retains no data before %v, but the backup's timestamp is %v: back up a later timestamp", x.Name, e.Oldest, x.backup.Timestamp)
	case e.Kind == kv.TooOld:
		return kv.Errorf(kv.TooOld, "keyspace %q retains no data before %v, but the base backup was taken at %v: take a full backup, and make the retention longer "+
			"than the time between two backups (kvcli keyspace set %s --retention)", x.Name, e.Oldest, kv.Timestamp(x.After), x.Name)
	}
	return e
}
