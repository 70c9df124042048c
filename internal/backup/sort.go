package backup

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"unsafe"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/kv"
)

const (
	sortBytesDefault = 8 << 20 // memory for the records of one sorted run
	sortFanIn        = 16      // runs that are merged at once; each needs a block in memory
	// scratchFileBytes is small because a read of a span decodes its first file from the beginning.
	scratchFileBytes = 1 << 20
)

// scratch is a backup in a temporary file.
type scratch struct {
	*manifest
	release func()
}

func newScratch(keys keyring) scratch {
	dir, release := blob.Scratch()
	return scratch{&manifest{Recipients: keys.fingerprint, dir: dir, keys: keys, format: format}, release}
}

func (s scratch) writer(k *keyspace) *writer {
	return &writer{layer: layer{k, s.manifest}, limit: scratchFileBytes}
}

// finishLayer completes a layer that covers all keys.
func (w *writer) finishLayer(ctx context.Context) (layer, error) {
	err := w.finish(ctx, nil)
	w.Files = w.done
	return w.layer, err
}

// sorter sorts any number of records by key in bounded memory. It combines the records of one key
// in the order in which they were added.
type sorter struct {
	keys    keyring
	combine combiner
	limit   int64
	buffer  []record
	bytes   int64
	runs    []sortedRun // oldest first
}

type sortedRun struct {
	layer
	release func()
	level   int // how often its records were merged
}

func (r *run) newSorter(keys keyring, combine combiner) *sorter {
	return &sorter{keys: keys, combine: combine, limit: r.sortBytes}
}

func (s *sorter) add(ctx context.Context, x record) error {
	x.Key = bytes.Clone(x.Key)
	x.Value = bytes.Clone(x.Value) // do not retain the whole block
	s.buffer = append(s.buffer, x)
	s.bytes += x.size() + int64(unsafe.Sizeof(x))
	if s.bytes < s.limit {
		return nil
	}
	err := s.spill(ctx, s.drain(), 0)
	// Merge like the carry of a counter: sortFanIn runs of one level become one run of the next.
	// Levels never rise along s.runs, so comparing the two ends suffices. Only adjacent runs merge,
	// which keeps the records of a key in the order in which they were added.
	for n := len(s.runs); err == nil && n >= sortFanIn &&
		s.runs[n-sortFanIn].level == s.runs[n-1].level; n = len(s.runs) {
		level := s.runs[n-1].level + 1
		err = s.spill(ctx, s.merge(ctx, sortFanIn), level)
	}
	return err
}

// drain returns the buffered records in order, and empties the buffer.
func (s *sorter) drain() iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		order := make([]int32, len(s.buffer))
		for i := range order {
			order[i] = int32(i)
		}
		slices.SortFunc(order, func(a, b int32) int {
			if c := bytes.Compare(s.buffer[a].Key, s.buffer[b].Key); c != 0 {
				return c
			}
			return int(a - b)
		})
		for i, at := range order {
			x := &s.buffer[at]
			if i+1 < len(order) && bytes.Equal(x.Key, s.buffer[order[i+1]].Key) {
				s.buffer[order[i+1]] = s.combine(x, &s.buffer[order[i+1]])
			} else if !yield(*x, nil) {
				break
			}
		}
		clear(s.buffer)
		s.buffer = s.buffer[:0]
		s.bytes = 0
	}
}

// merge removes the newest n runs, and returns their records in order.
func (s *sorter) merge(ctx context.Context, n int) iter.Seq2[record, error] {
	runs := slices.Clone(s.runs[len(s.runs)-n:])
	s.runs = s.runs[:len(s.runs)-n]
	return func(yield func(record, error) bool) {
		var all stack
		for _, r := range runs {
			defer r.release()
			all = append(all, r.layer)
		}
		all.merged(ctx, kv.Span{}, s.combine)(yield)
	}
}

func (s *sorter) spill(ctx context.Context, records iter.Seq2[record, error], level int) error {
	to := newScratch(s.keys)
	w := to.writer(&keyspace{})
	if err := forEach(records, func(x *record) error { return w.add(ctx, x) }); err != nil {
		return err
	}
	l, err := w.finishLayer(ctx)
	s.runs = append(s.runs, sortedRun{l, to.release, level})
	return err
}

func forEach(records iter.Seq2[record, error], each func(*record) error) error {
	var x record
	var err error
	for x, err = range records {
		if err == nil {
			err = each(&x)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// each passes all records to a function, in order, and empties the sorter.
func (s *sorter) each(ctx context.Context, take func(*record) error) error {
	defer func() { s.buffer = nil }()
	if len(s.runs) == 0 {
		return forEach(s.drain(), take)
	}
	if err := s.spill(ctx, s.drain(), 0); err != nil {
		return err
	}
	s.buffer = nil
	return forEach(s.merge(ctx, len(s.runs)), take)
}

// discard deletes the temporary files of a sorter that has not been emptied.
func (s *sorter) discard() {
	for _, r := range s.runs {
		r.release()
	}
	s.runs = nil
}

// byKeyspace writes the records, which have full keys, to one layer for each keyspace.
func (s *sorter) byKeyspace(ctx context.Context, to scratch) (map[kv.KeyspaceID]layer, error) {
	layers := map[kv.KeyspaceID]layer{}
	var w *writer
	finish := func() (err error) {
		if w != nil {
			layers[w.ID], err = w.finishLayer(ctx)
		}
		return err
	}
	err := s.each(ctx, func(x *record) error {
		if id := x.Key.Keyspace(); w == nil || id != w.ID {
			if err := finish(); err != nil {
				return err
			}
			w = to.writer(&keyspace{ID: id})
		}
		x.Key = stripKeyspace(x.Key)
		return w.add(ctx, x)
	})
	if err == nil {
		err = finish()
	}
	return layers, err
}
