package console

import (
	"bytes"
	"cmp"
	"slices"
	"unicode/utf8"

	"github.com/kvd-db/kvd/internal/host/heat"
)

// Rows follow the prefix tree of the keys, not the traffic. Rows with equal numbers of samples
// would all have the same color, and their bounds would move with each new sample.

const (
	// A key is hot if, in some interval, it has at least hotShare of its keyspace's requests and at
	// least hotSamplesMin samples.
	hotShare      = 0.1
	hotSamplesMin = 10
	hotKeysMax    = 3 // maximum number of hot keys shown per keyspace
)

// sampledKey is a key with all its samples.
type sampledKey struct {
	key    []byte
	points []point
	hot    bool
}

// distinctKeys sorts points, groups them by key, and marks the hot keys.
func distinctKeys(points []point) []sampledKey {
	slices.SortFunc(points, func(a, b point) int { return bytes.Compare(a.key, b.key) })
	var keys []sampledKey
	for _, run := range runs(points, func(a, b point) bool { return bytes.Equal(a.key, b.key) }) {
		keys = append(keys, sampledKey{key: run[0].key, points: run})
	}
	markHot(keys, points)
	return keys
}

func markHot(keys []sampledKey, all []point) {
	total, _ := byColumn(all)
	var hot []*sampledKey
	for i, k := range keys {
		if len(k.points) < hotSamplesMin {
			continue
		}
		rates, counts := byColumn(k.points)
		for column := range rates {
			if counts[column] >= hotSamplesMin && rates[column] >= hotShare*total[column] {
				hot = append(hot, &keys[i])
				break
			}
		}
	}
	slices.SortStableFunc(hot, func(a, b *sampledKey) int { return cmp.Compare(len(b.points), len(a.points)) })
	hot, _ = head(hot, hotKeysMax)
	for _, k := range hot {
		k.hot = true
	}
}

func byColumn(points []point) (rates [heat.Intervals]float32, counts [heat.Intervals]int) {
	for _, p := range points {
		rates[p.column] += p.perSecond
		counts[p.column]++
	}
	return rates, counts
}

// divide splits sorted keys into at most n rows, and then gives each hot key its own row.
func divide(keys []sampledKey, n int) (rows [][]sampledKey) {
	for _, row := range divideByPrefix(keys, n) {
		rows = append(rows, runs(row, func(a, b sampledKey) bool { return !a.hot && !b.hot })...)
	}
	return rows
}

// divideByPrefix distributes at most n rows evenly among the branches that follow the keys' common
// prefix.
func divideByPrefix(keys []sampledKey, n int) (rows [][]sampledKey) {
	if len(keys) == 1 || n == 1 {
		return [][]sampledKey{keys}
	}
	// The keys are sorted and distinct, so the first and the last determine the common prefix, and
	// only the first can end there. There are at least two branches, which ends the recursion.
	at := commonPrefix(keys[0].key, keys[len(keys)-1].key)
	branches := runs(keys, func(a, b sampledKey) bool { return len(a.key) > at && a.key[at] == b.key[at] })
	if len(branches) > n {
		for neighbors := range slices.Chunk(branches, (len(branches)+n-1)/n) {
			rows = append(rows, slices.Concat(neighbors...))
		}
		return rows
	}
	share := evenShare(branches, n)
	for _, branch := range branches {
		rows = append(rows, divideByPrefix(branch, share)...)
	}
	return rows
}

// evenShare returns the largest number of rows per branch that fits in n rows. A branch with fewer
// keys leaves its unused rows to the other branches.
func evenShare(branches [][]sampledKey, n int) int {
	for share := n; ; share-- {
		used := 0
		for _, branch := range branches {
			used += min(share, len(branch))
		}
		if used <= n {
			return share
		}
	}
}

// label returns the shortest prefix of a row's first key that distinguishes it from the previous
// key and from the row's last key, extended to a whole character and word. It is more stable
// between refreshes than the first key.
func label(before, first, last []byte) []byte {
	n := min(max(commonPrefix(before, first), commonPrefix(first, last))+1, len(first))
	for n < len(first) && (!utf8.RuneStart(first[n]) || 'a' <= first[n] && first[n] <= 'z') {
		n++
	}
	return first[:n]
}

func commonPrefix(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// runs splits list between each pair of neighbors for which together returns false.
func runs[T any](list []T, together func(a, b T) bool) (parts [][]T) {
	start := 0
	for i := range list {
		if i+1 == len(list) || !together(list[i], list[i+1]) {
			parts, start = append(parts, list[start:i+1]), i+1
		}
	}
	return parts
}
