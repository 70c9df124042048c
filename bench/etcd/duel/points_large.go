package main

import "fmt"

// bulkValueBytes is the size of the values in the group large.
const bulkValueBytes = 200

// largePoints returns the points for data that needs partitions. kvd gets a range keyspace without split
// keys, as a new user would. PostgreSQL's commits wait for one of two standbys.
func largePoints() (all []point) {
	add := func(name, workload, text string, workers int) {
		text = fmt.Sprintf("%s, %d workers", text, workers)
		all = append(all, point{
			group: groupLarge, name: "large-" + name, title: text + ", 200 B; PostgreSQL with two standbys", workload: workload, workers: workers, valueBytes: bulkValueBytes,
			contenders: []contender{
				{label: "postgres", side: "postgres", variant: variantStandbys},
				{label: "kvd", side: "kvd", space: spaceRange, variant: variantLarge},
			},
			comparisons: []comparison{{text: text, metric: opsPerSecond, of: 1}},
		})
	}
	add("get", "get", "uniform gets/s", 64)
	add("scan", "scan", "scans/s of 100 keys", 16)
	for _, letter := range "cbdeaf" { // the fewest writes first, so that their compactions disturb the fewest rounds
		add(fmt.Sprintf("ycsb-%c", letter), fmt.Sprintf("ycsb-%c", letter), fmt.Sprintf("YCSB %c operations/s", letter-'a'+'A'), 64)
	}
	add("tx", "tx", "transactions/s that read and write two keys", 64)
	add("put", "put", "uniform puts/s", 64)
	return all
}
