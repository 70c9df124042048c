package sizing

// The sizes in Caches are limits. The functions in this file return how much of them a store uses,
// so that a small store needs little memory (rule M8).

const (
	// versionWeight is the least that a version weighs, in bytes. Flushes and compactions cost more
	// per version than per byte, so a store of small values must leave its small sizes earlier.
	versionWeight = 1 << 10
	// WeightLarge is the weight from which a store uses all of its limits.
	WeightLarge = gib
)

// Weight returns the measure by which a store's memory grows, given the size of its files and the
// number of versions in it.
func Weight(fileBytes, versions int64) int64 { return max(fileBytes, versions*versionWeight) }

// FlushWeight returns the weight by which memtables grow. Two kinds of values count four times, because
// frequent flushes cost them most. Short ones cause compactions that take as long as writing them.
// Large ones get a blob file with each flush, and the number of those forces their rewriting.
func FlushWeight(weight, blobBytes int64, shortValues bool) int64 {
	if shortValues {
		return 4 * weight
	}
	return weight + 3*blobBytes
}

// MemTable returns the size of the memtables of a store, which is a power of two or the limit. It is
// proportional to the weight, because each compaction of a small store rewrites all of it.
func MemTable(weight, limit int64) int64 {
	size := int64(16 * mib)
	for 2*size <= weight/8 {
		size *= 2
	}
	if 2*size > limit || weight >= WeightLarge {
		return limit
	}
	return size
}

// BlocksInUse returns how many bytes of blocks a store may cache. loaded is the size of all blocks that
// requests did not find in the cache. Only a part of it counts, so that data is cached if it is read
// repeatedly, but not for a single listing.
func BlocksInUse(weight, loaded, limit int64) int64 {
	if weight >= WeightLarge {
		return limit
	}
	return min(max(8*mib, weight/16)+loaded/8, limit)
}

// Heap describes the Go heap after a collection, in bytes.
type Heap struct {
	Live      int64
	Scannable int64 // the part that contains pointers, which determines the cost of a collection
}

// Garbage returns by how many bytes the heap may grow before the next collection.
func Garbage(weight int64, h Heap, limit int64) int64 {
	if weight >= WeightLarge {
		return limit
	}
	// A heap of smallHeap costs little beside the program itself, and halves the collections of a
	// nearly empty store.
	const least, smallHeap = 24 * mib, 80 * mib
	// The share of the live heap makes it grow geometrically during a burst of large requests, and
	// therefore in few collections.
	return min(max(least, smallHeap-h.Live, 2*h.Scannable, h.Live/4, weight/4), limit)
}
