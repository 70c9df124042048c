// Command meter measures the cases of package cost. It must be built with -covermode=atomic. It is a
// command with the flags of a test, because a test binary cannot read its own counters.
package main

import (
	"regexp"
	"testing"
)

func main() {
	testing.Main(regexp.MatchString, []testing.InternalTest{{Name: "Cost", F: measureAll}}, nil, nil)
}

func measureAll(t *testing.T) {
	n := startNode(t)
	t.Run("control", checkControl)
	t.Run("go", n.measureGo)
	t.Run("grpc", n.measureGRPC)
	t.Run("http", n.measureHTTP)
	t.Run("etcd", n.measureTxns)
}

// pairsOf returns each pair of the lists.
func pairsOf(lists []string) (pairs [][]string) {
	for i, a := range lists {
		for _, b := range lists[i+1:] {
			pairs = append(pairs, []string{a, b})
		}
	}
	return pairs
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
