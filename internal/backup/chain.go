package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/kv"
)

// Chain is a backup together with the backups that it builds on, or a full backup together with the
// log up to some time. All its files have been verified.
type Chain struct {
	newest      *manifest
	only        string
	sources     []source
	scratchKeys keyring
	fromLog     bool
	byTime      bool     // the user has selected the point by the time of day
	doubts      []string // the ways in which the data may differ from the state at the selected point
	command     string   // identifies the Command and its point; empty if there is none
	Summary     Summary  // totals of the files that a restore reads
}

// whole reports whether neither the backup nor the restore is limited to one keyspace.
func (c *Chain) whole() bool { return c.only == "" && c.newest.Only == "" }

// source holds the data of one keyspace in a chain.
type source struct {
	from      stack
	lifetimes layer       // the expiry entries by key; zero if there are none
	compacted kv.Revision // the last compaction in the log
}

// Open reads and verifies all files needed to restore the keyspace only, or all keyspaces if only
// is empty. Its error lists the damaged files. bases holds the new directories of earlier backups
// that have been moved. If Follow writes to dir, Open selects the newest restorable point.
func Open(ctx context.Context, dir, only string, bases []string, o Options) (*Chain, error) {
	return OpenAt(ctx, dir, only, 0, bases, o)
}

// OpenAt is like Open, but selects the state at a timestamp that dir covers. 0 means the newest.
func OpenAt(ctx context.Context, dir, only string, at kv.Timestamp, bases []string, o Options) (*Chain, error) {
	r := newRun(o)
	from, err := r.open(dir)
	if err != nil {
		return nil, err
	}
	return r.openAt(ctx, from, only, at, bases, func() kv.Timestamp { return 0 })
}

// openAt opens a backup. For a log, resumed may return a point that overrides at.
func (r *run) openAt(
	ctx context.Context, from blob.Dir, only string, at kv.Timestamp, bases []string, resumed func() kv.Timestamp,
) (_ *Chain, err error) {
	p := &opener{run: r, Chain: &Chain{only: only}, latest: at == 0}
	if p.scratchKeys, err = r.keys.ephemeral(); err != nil {
		return nil, err
	}
	p.reset()
	chains, err := chainsIn(ctx, from)
	if len(chains) > 0 && err == nil {
		err = p.openLog(ctx, from, chains, cmp.Or(resumed(), at))
	} else if err == nil || errors.Is(err, fs.ErrPermission) || kv.KindOf(err) == kv.Denied {
		// A single backup may be readable even if listing fails.
		if opened := p.openBackup(ctx, from, at, bases); err == nil || p.newest != nil ||
			kv.KindOf(opened) != kv.NotFound {
			err = opened
		}
	}
	if err != nil {
		return nil, err
	}
	lifetimes, err := p.lifetimes.byKeyspace(ctx, newScratch(p.scratchKeys))
	for i := range p.sources {
		p.sources[i].lifetimes = lifetimes[p.sources[i].from.top().ID]
	}
	p.Summary.Timestamp = p.newest.Timestamp
	p.Summary.Keyspaces = len(p.sources)
	p.reportOmissions()
	return p.Chain, err
}

// opener holds the state of one call of OpenAt.
type opener struct {
	*run
	*Chain
	lifetimes *sorter
	latest    bool // the user has selected no point, so no write can be too late
}

// reset discards what an earlier attempt has read.
func (r *opener) reset() {
	r.sources = nil
	r.doubts = nil
	r.Summary = Summary{}
	r.lifetimes = r.newSorter(r.scratchKeys, mergeLifetimes)
}

// reportOmissions names what the cluster had, but the backup lacks.
func (r *opener) reportOmissions() {
	m := r.newest
	for _, text := range r.doubts {
		r.notef("warning: %s", text)
	}
	for i := 0; i < len(r.sources) && r.Users != UsersOnly; i++ {
		r.noteReached(r.sources[i].from.top().keyspace, m.Timestamp)
	}
	if m.WithoutExpiry && r.Users != UsersOnly {
		r.notef("the backup was taken with --without-expiry, so the restored keys never expire")
	}
	if r.only == "" && len(m.Skipped) > 0 {
		r.notef("the backup lacks the keyspaces %q, which were being imported or dropped", m.Skipped)
	}
	if r.only == "" && m.Only != "" {
		r.notef("the backup was taken with --keyspace, and has only keyspace %q", m.Only)
	} else if r.only == "" && len(m.Users) == 0 {
		r.notef("the backup has no users, grants or quotas")
	}
}

func (r *opener) selects(k *keyspace) bool { return r.only == "" || k.Name == r.only }

func (r *opener) openBackup(ctx context.Context, dir blob.Dir, at kv.Timestamp, bases []string) (err error) {
	if r.newest, err = r.openSealed(ctx, dir); err != nil {
		return err
	}
	m := r.newest
	if at != 0 && at != m.Timestamp && at != m.Timestamp.EndOfMillisecond() { // the latter stands for its time
		return kv.Errorf(kv.NotFound, "%s holds a single backup, taken at %v: omit --at; only backup --follow covers every point in time", dir, m.Timestamp)
	}
	backups := []*manifest{m} // earlier backups are appended as they are needed
	var layers []layer
	for _, k := range m.Keyspaces {
		if !r.selects(k) {
			continue
		}
		s, err := r.stackOf(ctx, k, &backups, bases)
		if err != nil {
			return err
		}
		r.sources = append(r.sources, source{from: s})
		layers = append(layers, s...)
	}
	if r.only != "" && len(r.sources) == 0 {
		return kv.Errorf(kv.NotFound, "the backup in %s has no keyspace %q: it contains %q", dir, r.only, m.names())
	}
	for _, b := range backups {
		if strays, _ := b.strays(ctx); len(strays) > 0 { // the files may be readable even if listing fails
			r.notef("ignoring files that are not part of the backup in %s: %s", b.dir, joinLimited(strays))
		}
	}
	return r.check(ctx, layers, backups)
}

func (m *manifest) names() (all []string) {
	for _, k := range m.Keyspaces {
		all = append(all, k.Name)
	}
	return all
}

// openManifest returns the manifest of a complete backup without decrypting it.
func (r *run) openManifest(ctx context.Context, dir blob.Dir) (*manifest, error) {
	m, err := r.readManifest(ctx, dir, manifestName)
	if !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	if begun, _ := dir.Exists(ctx, planName); begun {
		return nil, kv.Errorf(kv.NotFound, "the backup in %s is not complete: run the same kvcli backup command again to finish it", dir)
	}
	return nil, kv.Errorf(kv.NotFound, "%s is missing: specify a directory written by kvcli backup", dir.Path(manifestName))
}

func (r *run) openSealed(ctx context.Context, dir blob.Dir) (*manifest, error) {
	m, err := r.openManifest(ctx, dir)
	if err != nil {
		return nil, err
	}
	return m.unsealed()
}

func (r *run) stackOf(ctx context.Context, k *keyspace, backups *[]*manifest, bases []string) (s stack, err error) {
	for i := 0; ; i++ {
		m := (*backups)[i]
		here := m.find(k.ID)
		// The last condition ends the loop if the bases of damaged manifests form a cycle.
		if here == nil || here.Scheme != k.Scheme || len(here.Files) == 0 ||
			slices.ContainsFunc(s, func(l layer) bool { return l.backup.ID == m.ID }) {
			return nil, damaged(m.dir.Path(manifestName), "lacks keyspace %q", k.Name)
		}
		s = slices.Insert(s, 0, layer{here, m})
		if here.After == 0 {
			return s, nil
		}
		if i+1 == len(*backups) {
			if m, err = r.findBase(ctx, m, bases); err != nil {
				return nil, err
			}
			*backups = append(*backups, m)
		}
	}
}

func (r *run) findBase(ctx context.Context, m *manifest, bases []string) (*manifest, error) {
	places := slices.Clone(bases)
	for _, p := range m.Base.Paths {
		if !filepath.IsAbs(p) && !blob.IsURL(p) {
			p = blob.Join(absolute(m.dir), p)
		}
		places = append(places, p)
	}
	var whyNot []string
	var denied error
	for _, p := range slices.Compact(places) {
		var b *manifest
		dir, err := r.open(p)
		if err == nil {
			b, err = r.readManifest(ctx, dir, manifestName)
		}
		switch {
		case kv.KindOf(err) == kv.Denied:
			denied = err
		case err != nil:
			whyNot = append(whyNot, kv.AsError(err).Message)
		case b.ID != m.Base.ID:
			whyNot = append(whyNot, p+" contains a different backup")
		default:
			return b.unsealed()
		}
	}
	if denied != nil {
		return nil, kv.Errorf(kv.Denied, "cannot read the base of %s: %s; if it was moved, specify --base DIR", m.dir, kv.AsError(denied).Message)
	}
	return nil, kv.Errorf(kv.NotFound, "%s is an incremental backup whose base is missing (%s): specify its location with --base DIR", m.dir, joinLimited(whyNot))
}

// check reads every file of the layers, and the expiry entries of the backups. It learns the bounds
// of each file, and collects the entries of the selected keyspaces.
func (r *opener) check(ctx context.Context, layers []layer, backups []*manifest) error {
	type item struct {
		layer
		file *file
	}
	selected := map[kv.KeyspaceID]bool{}
	for _, l := range layers {
		selected[l.ID] = true
	}
	for _, m := range backups {
		if m.Index != nil {
			layers = append(layers, layer{m.Index, m})
		}
	}
	var items []item
	var total int64
	for _, l := range layers {
		r.Summary.add(l.keyspace)
		for i := range l.Files {
			items, total = append(items, item{l, &l.Files[i]}), total+l.Files[i].Bytes
		}
	}
	r.phase("checked", total)
	var mu sync.Mutex
	var faults []string
	err := parallel(ctx, r.Workers, items, func(ctx context.Context, x item) error {
		span, err := x.read(ctx, x.file, func(entry *record) error {
			if x.keyspace != x.backup.Index || !selected[lifetimeOf(entry).Key.Keyspace()] {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			return r.lifetimes.add(ctx, lifetimeOf(entry))
		})
		x.file.Start = span.Start
		x.file.End = span.End
		r.advance(x.file.Keys, x.file.Bytes)
		if kv.KindOf(err) != kv.Corruption {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		faults = append(faults, kv.AsError(err).Message)
		return nil
	})
	for _, l := range layers {
		if len(faults) == 0 && !l.valid() {
			faults = append(faults,
				fmt.Sprintf("the files of keyspace %q in %s do not fit together", l.Name, l.backup.dir))
		}
	}
	if err != nil || len(faults) == 0 {
		return err
	}
	slices.Sort(faults)
	return &damageError{joinLimited(faults), ": use another copy, or restore the undamaged keyspaces with --keyspace"}
}

// damageError reports damage that a restore found before it wrote anything. The cause is kept apart,
// because it becomes a mere warning if another full backup can take the place of the damaged one.
type damageError struct {
	cause  string
	remedy string // begins with its separator; may be empty
}

func (e *damageError) Error() string { return e.Unwrap().Error() }

func (e *damageError) Unwrap() error {
	return kv.Errorf(kv.Corruption, "%s; nothing was written%s", e.cause, e.remedy)
}

// causeOf returns the message of err, or only the cause if it is a damageError.
func causeOf(err error) string {
	if d, ok := errors.AsType[*damageError](err); ok {
		return d.cause
	}
	return kv.AsError(err).Message
}

// joinLimited joins items for an error message, listing at most 20 of them.
func joinLimited(items []string) string {
	const most = 20
	if len(items) > most {
		items = append(items[:most:most], fmt.Sprintf("and %d more", len(items)-most))
	}
	return strings.Join(items, "; ")
}
