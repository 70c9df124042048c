// Package cost checks that the work of a request grows with its size, and not with the product of two
// of its lists.
//
// The test builds the command in meter with Go's coverage counters, and runs it. That program holds a
// node and its clients. It sends each request in two sizes, the second ten times the first, and
// counts how often every block of kvd's statements runs, on both sides. A nested loop runs a hundred
// times as often, and the finding names its line. No result depends on a clock.
//
//	go test ./test/checkers/cost -v -cases 'grpc/fences,deleted'
//
// The counters do not see inside Pebble or the standard library. A search with slices.ContainsFunc
// counts through its function, but one with slices.Contains does not, and neither does copying. The
// node is alone, and receives one request at a time.
package cost
