package wal

import (
	"cmp"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// CrashMode determines which unsynced data survives a crash of a MemFS.
type CrashMode int

// The crash modes.
const (
	CrashLose   CrashMode = iota // all unsynced data is lost
	CrashKeep                    // all unsynced data survives, as in a process crash
	CrashPrefix                  // a random prefix of the sectors survives, ordered by file and then by write
	CrashTorn                    // a random subset of the sectors survives
)

// CrashModes lists all crash modes.
var CrashModes = []CrashMode{CrashLose, CrashKeep, CrashPrefix, CrashTorn}

func (c CrashMode) String() string {
	names := [...]string{"lose", "keep", "prefix", "torn"}
	if c < 0 || int(c) >= len(names) {
		return "unknown"
	}
	return names[c]
}

// Crash simulates a machine crash. It invalidates open files and keeps or discards unsynced data
// according to mode. With CrashPrefix and CrashTorn, a random prefix of the unsynced directory
// changes survives.
func (m *MemFS) Crash(rng *rand.Rand, mode CrashMode) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.life++
	m.crashNames(rng, mode)
	pieces := 0
	nodes := m.nodes()
	for _, n := range nodes {
		for i := range n.pending {
			pieces += len(n.pending[i].sectors())
		}
	}
	limit, chance := 0, 0.0
	switch mode {
	case CrashKeep:
		limit, chance = pieces, 1
	case CrashPrefix:
		limit, chance = rng.IntN(pieces+1), 1
	case CrashTorn:
		limit, chance = pieces, rng.Float64()
	}
	for _, n := range nodes {
		for i := range n.pending {
			for _, s := range n.pending[i].sectors() {
				limit--
				if limit >= 0 && (chance == 1 || rng.Float64() < chance) {
					s.apply(&n.disk)
				}
			}
		}
		n.pending = nil
		n.view = slices.Clone(n.disk)
	}
}

func (m *MemFS) crashNames(rng *rand.Rand, mode CrashMode) {
	keep := 0
	switch mode {
	case CrashKeep:
		keep = len(m.dirOps)
	case CrashPrefix, CrashTorn:
		keep = rng.IntN(len(m.dirOps) + 1)
	}
	for i := range keep {
		m.dirOps[i].apply(m.durable)
	}
	m.dirOps = nil
	m.names = make(map[string]*memNode, len(m.durable))
	for p, n := range m.durable {
		m.names[p] = n
	}
}

// nodes returns the files that have a directory entry, sorted by path.
func (m *MemFS) nodes() []*memNode {
	type named struct {
		path string
		node *memNode
	}
	all := make([]named, 0, len(m.names))
	for p, n := range m.names {
		all = append(all, named{p, n})
	}
	slices.SortFunc(all, func(a, b named) int { return cmp.Compare(a.path, b.path) })
	nodes := make([]*memNode, 0, len(all))
	for _, x := range all {
		if !slices.Contains(nodes, x.node) {
			nodes = append(nodes, x.node)
		}
	}
	return nodes
}

// sectors splits a write at sector boundaries, where a crash can tear it.
func (w *memWrite) sectors() []memWrite {
	var out []memWrite
	for off, data := w.off, w.data; len(data) > 0; {
		n := min(int64(len(data)), sectorBytes-off%sectorBytes)
		out = append(out, memWrite{off, data[:n]})
		off, data = off+n, data[n:]
	}
	return out
}

// Clone returns an independent copy of m, including its sync state and injected faults. It does not
// copy open files or OnOp.
func (m *MemFS) Clone() *MemFS {
	m.mu.Lock()
	defer m.mu.Unlock()
	copies := map[*memNode]*memNode{nil: nil}
	dup := func(n *memNode) *memNode {
		c, ok := copies[n]
		if !ok {
			c = &memNode{view: slices.Clone(n.view), disk: slices.Clone(n.disk), pending: slices.Clone(n.pending)}
			copies[n] = c
		}
		return c
	}
	c := NewMemFS()
	c.faults = m.faults
	for p, n := range m.names {
		c.names[p] = dup(n)
	}
	for p, n := range m.durable {
		c.durable[p] = dup(n)
	}
	for _, op := range m.dirOps {
		o := dirOp{dir: op.dir}
		for _, ch := range op.changes {
			o.changes = append(o.changes, nameChange{ch.path, dup(ch.node)})
		}
		c.dirOps = append(c.dirOps, o)
	}
	return c
}

// SetCapacity limits the total size of all files; 0 means no limit. A write that exceeds the limit
// writes the part that fits and then fails with ENOSPC.
func (m *MemFS) SetCapacity(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults.capacity = bytes
}

// Used returns the total size of all files.
func (m *MemFS) Used() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used()
}

// FailSync makes the nth Sync or SyncDir from now fail; 0 disables the fault. The data of a failed
// Sync never becomes durable, although reads still return it. FailSync returns the remaining count
// of the previous call, or 0 if that fault has occurred.
func (m *MemFS) FailSync(n int) (left int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	left = m.faults.syncs
	m.faults.syncs = n
	return left
}

// FailWrite makes the nth WriteAt from now fail with err after writing keep bytes.
func (m *MemFS) FailWrite(n, keep int, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults.writes = n
	m.faults.writeKeep = keep
	m.faults.writeErr = err
}

// FileSize returns the size of a file, or -1 if it does not exist.
func (m *MemFS) FileSize(path string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.names[filepath.Clean(path)]
	if n == nil {
		return -1
	}
	return int64(len(n.view))
}

// FlipBit flips one bit of a file, on the device and in the cache. Bit 0 is the lowest
// bit of the first byte.
func (m *MemFS) FlipBit(path string, bit int64) error {
	return m.damage(path, bit/8, func(b []byte) { b[bit/8] ^= 1 << (bit % 8) })
}

// Overwrite replaces bytes of a file on the device and in the cache, to simulate a bad sector or a
// misdirected write.
func (m *MemFS) Overwrite(path string, off int64, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	return m.damage(path, off+int64(len(data))-1, func(b []byte) { copy(b[off:], data) })
}

// Truncate shortens a file to size bytes.
func (m *MemFS) Truncate(path string, size int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.names[filepath.Clean(path)]
	if n == nil || size > int64(len(n.disk)) {
		return notExist("truncate", path)
	}
	n.view = n.view[:size]
	n.disk = n.disk[:size]
	return nil
}

// damage applies change to a file on the device and in the cache. last is the highest offset that
// change modifies.
func (m *MemFS) damage(path string, last int64, change func([]byte)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.names[filepath.Clean(path)]
	if n == nil {
		return notExist("damage", path)
	}
	if last >= int64(len(n.disk)) || last < 0 {
		return kv.Errorf(kv.Invalid, "%s has only %d durable bytes; offset %d is out of range", path, len(n.disk), last)
	}
	change(n.disk)
	change(n.view)
	return nil
}
