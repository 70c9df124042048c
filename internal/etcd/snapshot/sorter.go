package snapshot

import (
	"bufio"
	"cmp"
	"container/heap"
	"encoding/binary"
	"io"
	"os"
	"slices"
)

// sorter is an external merge sort for records with a numeric key. When its buffer is full, it
// spills a sorted run to a file, and it merges the runs at the end.
type sorter struct {
	path    string
	memory  []byte
	records []record
	file    *os.File
	runs    []*run
	end     int64 // size of the file
	drained bool

	memoryBytes int // buffer size at which a run is spilled
}

// record is a buffered record, whose value is sorter.memory[from:to].
type record struct {
	number   uint64
	from, to int
}

const (
	// memoryBytesDefault is the default size of a run.
	memoryBytesDefault = 32 << 20
	// runBufferBytes is the size of the I/O buffer for each run.
	runBufferBytes = 64 << 10
)

// add adds a record with the sort key number. fill appends the record's value to the given slice.
func (s *sorter) add(number uint64, fill func([]byte) []byte) error {
	from := len(s.memory)
	s.memory = fill(s.memory)
	s.records = append(s.records, record{number: number, from: from, to: len(s.memory)})
	if len(s.memory) < s.memoryBytes {
		return nil
	}
	return s.spill()
}

func (s *sorter) sort() {
	slices.SortStableFunc(s.records, func(a, b record) int { return cmp.Compare(a.number, b.number) })
}

// spill sorts the buffered records and writes them to the file as a run.
func (s *sorter) spill() (err error) {
	if s.file == nil {
		if s.file, err = os.OpenFile(s.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return err
		}
	}
	s.sort()
	out := bufio.NewWriterSize(io.NewOffsetWriter(s.file, s.end), runBufferBytes)
	begin := s.end
	var head []byte
	for _, r := range s.records {
		head = binary.AppendUvarint(binary.AppendUvarint(head[:0], r.number), uint64(r.to-r.from))
		_, _ = out.Write(head) // Flush returns any error
		_, _ = out.Write(s.memory[r.from:r.to])
		s.end += int64(len(head) + r.to - r.from)
	}
	s.runs = append(s.runs, &run{file: io.NewSectionReader(s.file, begin, s.end-begin)})
	s.memory = s.memory[:0]
	s.records = s.records[:0]
	return out.Flush()
}

// drain calls each for all records in sorted order. Subsequent calls do nothing.
func (s *sorter) drain(each func(number uint64, value []byte) error) error {
	if s.drained {
		return nil
	}
	s.drained = true
	if s.file == nil {
		s.sort()
		for _, r := range s.records {
			if err := each(r.number, s.memory[r.from:r.to]); err != nil {
				return err
			}
		}
		s.memory = nil
		s.records = nil
		return nil
	}
	if err := s.spill(); err != nil {
		return err
	}
	s.memory = nil
	s.records = nil
	return s.merge(each)
}

func (s *sorter) merge(each func(number uint64, value []byte) error) error {
	var h runs
	for _, r := range s.runs {
		r.in = bufio.NewReaderSize(r.file, runBufferBytes)
		switch err := r.next(); err {
		case nil:
			h = append(h, r)
		case io.EOF:
		default:
			return err
		}
	}
	heap.Init(&h)
	for len(h) > 0 {
		if err := each(h[0].number, h[0].value); err != nil {
			return err
		}
		switch err := h[0].next(); err {
		case nil:
			heap.Fix(&h, 0)
		case io.EOF:
			heap.Pop(&h)
		default:
			return err
		}
	}
	return nil
}

func (s *sorter) close() {
	if s.file != nil {
		_ = s.file.Close() // the file is about to be deleted
	}
}

// run is a sorted section of the spill file.
type run struct {
	file   io.Reader
	in     *bufio.Reader
	number uint64 // sort key of the current record
	value  []byte
}

// next reads the next record. It returns io.EOF at the end of the run.
func (r *run) next() (err error) {
	if r.number, err = binary.ReadUvarint(r.in); err != nil {
		return err
	}
	n, err := binary.ReadUvarint(r.in)
	if err != nil {
		return err
	}
	r.value = make([]byte, n) // a new slice, because the caller may retain it
	_, err = io.ReadFull(r.in, r.value)
	return err
}

// runs is a min-heap of the unfinished runs, ordered by their current sort key.
type runs []*run

func (h runs) Len() int           { return len(h) }
func (h runs) Less(i, j int) bool { return h[i].number < h[j].number }
func (h runs) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runs) Push(x any)        { *h = append(*h, x.(*run)) }
func (h *runs) Pop() any {
	n := len(*h) - 1
	x := (*h)[n]
	*h = (*h)[:n]
	return x
}
