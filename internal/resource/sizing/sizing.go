// Package sizing derives a node's default sizes from its memory, its CPUs and its limit on open files,
// and from its stored data how much of them it uses.
// The functions are pure, so that tests cover machines that they do not run on.
// docs/design/memory.md has the rules, and kvd config print shows the results.
package sizing

const (
	mib = 1 << 20
	gib = 1 << 30
)

// Caches holds the sizes of a node's caches and buffers, in bytes.
type Caches struct {
	Engine     int64 // blocks and newest versions
	MemTable   int64
	Entries    int64 // the newest log entries
	LogSegment int64
}

// BudgetMin is kept for requests before the memory is divided among the caches, so that a small node can
// still serve large requests. It takes at most half of the memory.
const BudgetMin = 256 * mib

// MemTablesMax is the number of memtables that exist when the disk cannot keep up with writes.
const MemTablesMax = 4

// Share returns 1/parts of the memory that BudgetMin leaves, in whole MiB.
func Share(memory, parts int64) int64 {
	return max((memory-min(BudgetMin, memory/2))/parts/mib, 1) * mib
}

// Server divides the memory of a process that runs only a node.
func Server(memory int64) Caches {
	return Caches{
		Engine: Share(memory, 4),
		// Larger memtables save compactions, but they slow down inserts and must be rebuilt after a crash.
		MemTable:   min(Share(memory, 4*MemTablesMax), max(Share(memory, 256), 64*mib), 128*mib),
		Entries:    min(Share(memory, 16), 64*mib),
		LogSegment: min(Share(memory, 6), 64*mib), // startup reads up to three segments into memory at once
	}
}

// Unlimited returns the memory by which a server without a memory limit sizes its caches. Nothing has
// promised it the machine, so it takes half. A node that listens only on the loopback interface shares the
// machine with its peers and clients, and takes an eighth. On a small machine it takes more, to reach
// caches of a useful size.
func Unlimited(machine int64, loopback bool) int64 {
	const useful = BudgetMin + gib
	share := machine / 2
	if loopback {
		share = machine / 8
	}
	return max(share, min(machine, useful))
}

// Embedded divides the memory that a program gives to its embedded node. The caches and the memtables get
// less than a quarter, because the node does not control the garbage collector. LogSegment is not set.
func Embedded(memory int64) Caches {
	memTable := min(max(memory/128, 2*mib), 64*mib)
	return Caches{Engine: memory / 8, MemTable: memTable, Entries: memTable}
}

// Versions returns the part of the engine's cache that holds the newest versions of keys. That cache pays
// only for keys that are read often, so most of a large cache goes to blocks instead.
func Versions(cacheBytes int64) int64 { return min(cacheBytes/4, 48*mib+cacheBytes/16, gib) }

// Blocks returns the part of the engine's cache that holds blocks.
func Blocks(cacheBytes int64) int64 { return cacheBytes - Versions(cacheBytes) }

// EngineFiles returns how many files the engine keeps open, given the process's limit and the size of the
// engine's cache. An open file holds a few KiB outside that cache, so the cache bounds their number.
func EngineFiles(limit int, cacheBytes int64) int {
	const cachePerFile = 128 << 10
	return int(min(int64(EngineFilesMax(limit)), max(cacheBytes/cachePerFile, 1000)))
}

// EngineFilesMax returns the part of a limit on open files that is reserved for the engine. Connections
// need most of a low limit.
func EngineFilesMax(limit int) int { return max(min(limit/4, 1000), limit/16, 100) }

// Workers holds the numbers of a node's goroutines that use the engine.
type Workers struct {
	Readers int // for each kind of long read; they leave a CPU to short ones
	// DiskReaders is the number of short reads that may wait for the disk at once. An SSD needs dozens to
	// reach its throughput.
	DiskReaders int
	Collectors  int // of old versions; they rest half of the time, and so use an eighth of a large node
	// Compactions may always run. More start, up to CompactionsMax, while the engine is behind.
	Compactions, CompactionsMax int
}

// ForCPUs returns the workers of a node that may use the given number of CPUs.
func ForCPUs(cpus int) Workers {
	return Workers{
		Readers: max(cpus-1, 1), DiskReaders: max(2*cpus, 32), Collectors: (cpus + 3) / 4,
		Compactions: min(max(cpus/8, 1), 8), CompactionsMax: min(max(cpus/2, 2), 16),
	}
}
