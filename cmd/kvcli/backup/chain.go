package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Chain is a backup together with the backups that it builds on, all of which have been verified.
type Chain struct {
	newest  *manifest
	stacks  []stack
	Summary Summary // totals of the files that a restore reads
}

// stack holds the layers of one keyspace in a chain: a full copy followed by its increments.
type stack []layer

func (s stack) top() layer { return s[len(s)-1] }

// Open reads and verifies all files needed to restore the keyspace only, or all keyspaces if only
// is empty. Its error lists the damaged files. bases holds the new directories of earlier backups
// that have been moved.
func Open(ctx context.Context, dir, only string, bases []string, o Options) (*Chain, error) {
	m, err := openManifest(dir)
	if err != nil {
		return nil, err
	}
	c, r := &Chain{newest: m}, newRun(o)
	backups := []*manifest{m} // earlier backups are appended as they are needed
	var names []string
	for _, k := range m.Keyspaces {
		if names = append(names, k.Name); only != "" && k.Name != only {
			continue
		}
		s, err := stackOf(k, &backups, bases)
		if err != nil {
			return nil, err
		}
		c.stacks = append(c.stacks, s)
	}
	if only != "" && len(c.stacks) == 0 {
		return nil, kv.Errorf(kv.NotFound, "the backup in %s has no keyspace %q: it contains %q", dir, only, names)
	}
	for _, b := range backups {
		if strays, _ := b.strays(); len(strays) > 0 { // the files may be readable even if listing fails
			r.notef("ignoring files that are not part of the backup in %s: %s", b.dir, joinLimited(strays))
		}
	}
	return c, c.check(ctx, r)
}

func openManifest(dir string) (*manifest, error) {
	m, err := readManifest(dir, manifestName)
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return m, err
	case exists(dir, planName):
		return nil, kv.Errorf(kv.NotFound, "the backup in %s is not complete: run the same kvcli backup command again to finish it", dir)
	}
	return nil, kv.Errorf(kv.NotFound, "%s is missing: specify a directory written by kvcli backup", filepath.Join(dir, manifestName))
}

func stackOf(k *keyspace, backups *[]*manifest, bases []string) (s stack, err error) {
	for i := 0; ; i++ {
		m := (*backups)[i]
		here := m.find(k.ID)
		if here == nil || here.Scheme != k.Scheme || len(here.Files) == 0 || slices.ContainsFunc(s, func(l layer) bool { return l.backup.ID == m.ID }) {
			return nil, damaged(filepath.Join(m.dir, manifestName), "lacks keyspace %q", k.Name)
		}
		if s = slices.Insert(s, 0, layer{here, m}); here.After == 0 {
			return s, nil
		}
		if i+1 == len(*backups) {
			if m, err = m.findBase(bases); err != nil {
				return nil, err
			}
			*backups = append(*backups, m)
		}
	}
}

func (m *manifest) findBase(bases []string) (*manifest, error) {
	dir, err := realPath(m.dir)
	if err != nil {
		return nil, err
	}
	places := slices.Clone(bases)
	for _, p := range m.Base.Paths {
		if !filepath.IsAbs(p) {
			p = filepath.Join(dir, p)
		}
		places = append(places, p)
	}
	var whyNot []string
	for _, p := range slices.Compact(places) {
		switch b, err := readManifest(p, manifestName); {
		case err != nil:
			whyNot = append(whyNot, kv.AsError(err).Message)
		case b.ID != m.Base.ID:
			whyNot = append(whyNot, p+" contains a different backup")
		default:
			return b, nil
		}
	}
	return nil, kv.Errorf(kv.NotFound, "%s is an incremental backup whose base is missing (%s): specify its location with --base DIR", m.dir, joinLimited(whyNot))
}

func (c *Chain) check(ctx context.Context, r *run) error {
	type item struct {
		layer
		file *file
	}
	var items []item
	c.Summary = Summary{Timestamp: c.newest.Timestamp, Keyspaces: len(c.stacks)}
	for _, l := range slices.Concat(c.stacks...) {
		c.Summary.add(l.keyspace)
		for i := range l.Files {
			items = append(items, item{l, &l.Files[i]})
		}
	}
	r.phase("checked", c.Summary.Bytes)
	var faults []string
	err := parallel(ctx, r.Workers, items, func(_ context.Context, x item) error {
		for _, err := range x.records(x.file) {
			if err != nil {
				r.mu.Lock()
				faults = append(faults, kv.AsError(err).Message)
				r.mu.Unlock()
			}
		}
		r.advance(x.file.Keys, x.file.Bytes)
		return nil
	})
	if err != nil || len(faults) == 0 {
		return err
	}
	slices.Sort(faults)
	return kv.Errorf(kv.Corruption, "%s; nothing was written: use another copy, or restore the undamaged keyspaces with --keyspace", joinLimited(faults))
}

// joinLimited joins items for an error message, listing at most 20 of them.
func joinLimited(items []string) string {
	const most = 20
	if len(items) > most {
		items = append(items[:most:most], fmt.Sprintf("and %d more", len(items)-most))
	}
	return strings.Join(items, "; ")
}

// in returns the layer's records in the span s. For a revisioned keyspace, s must be unbounded.
func (l layer) in(s kv.Span) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		for i := range l.Files {
			if !l.Files[i].span().Overlaps(s) {
				continue
			}
			for x, err := range l.records(&l.Files[i]) {
				switch {
				case err != nil:
					yield(x, err)
					return
				case bytes.Compare(x.Key, s.Start) < 0:
				case !s.Contains(x.Key) || !yield(x, nil):
					return
				}
			}
		}
	}
}

// merged returns the newest record of each key in span, in key order, including deletions.
func (s stack) merged(span kv.Span) iter.Seq2[record, error] {
	if len(s) == 1 {
		return s[0].in(span)
	}
	return func(yield func(record, error) bool) {
		err := join(s[:len(s)/2].merged(span), s[len(s)/2:].merged(span), func(older, newer *record) bool {
			if newer != nil {
				return yield(*newer, nil)
			}
			return yield(*older, nil)
		})
		if err != nil {
			yield(record{}, err)
		}
	}
}

// join merges two sorted sequences, calling the function each once per key until it returns false.
// The argument is nil for a sequence that lacks the key.
func join(left, right iter.Seq2[record, error], each func(l, r *record) bool) error {
	next, stop := iter.Pull2(right)
	defer stop()
	r, err, more := next()
	var l record
	var bad error
	for l, bad = range left {
		if bad != nil {
			return bad
		}
		for ; more && err == nil && bytes.Compare(r.Key, l.Key) < 0; r, err, more = next() {
			if !each(nil, &r) {
				return nil
			}
		}
		switch {
		case err != nil:
			return err
		case more && bytes.Equal(r.Key, l.Key):
			if !each(&l, &r) {
				return nil
			}
			r, err, more = next()
		case !each(&l, nil):
			return nil
		}
	}
	for more && err == nil && each(nil, &r) {
		r, err, more = next()
	}
	return err
}
