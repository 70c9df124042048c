package upgrade

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// writeMerged creates a keyspace of four partitions and merges three of them, between transactions
// that span all four. It returns the questions about the keyspace, which include its earlier states.
func writeMerged(t *testing.T, c *cluster.Cluster, space string, flags ...string) []string {
	c.MustCLI(t, append([]string{"keyspace", "create", space, "--split-at", "g,p,t", "--retention", "87600h"}, flags...)...)
	db, export := c.Client(t).In(space), "--keyspace "+space+" export"
	questions := []string{export}
	write := func(round int) {
		run(t, c, space, fmt.Sprintf("begin\nput a round%d\nput h%[1]d added\ndel h%d\nadd q 7\nadd z 1\ncommit\n", round, round-1))
	}
	write(0)
	for i, boundary := range []string{"g", "p"} {
		before, err := db.Put(t.Context(), []byte(boundary), []byte("boundary"))
		must(t, err)
		questions = append(questions, fmt.Sprint(export, " --at ", uint64(before.Timestamp)))
		mergeAt(t, c, db, []byte(boundary))
		write(i + 1)
	}
	return questions
}

// writeRenewals extends one TTL and shortens another. It returns the questions about the first.
func writeRenewals(t *testing.T, c *cluster.Cluster) []string {
	const brief = time.Minute // outlasts the writer, so the next release finds the index entries due
	db, ctx := c.Client(t).In("expiring"), t.Context()
	renew := func(key string, from, to time.Duration) {
		_, put := db.Put(ctx, []byte(key), []byte("1"), client.WithTTL(from))
		_, renewed := db.Renew(ctx, []byte(key), to)
		_, kept := db.Put(ctx, []byte(key), []byte("2"), client.KeepTTL())
		must(t, put, renewed, kept)
	}
	renew("extended", brief, decades)
	renew("shortened", decades, brief)
	return []string{"--keyspace expiring export extended", "expires extended"}
}

// checkVersion10 checks that only the latest TTL of a renewed key counts, and that a merged
// partition can split, merge and commit again.
func checkVersion10(t *testing.T, c *cluster.Cluster) {
	awaitExpiry(t, c, "shortened")
	c.MustCLI(t, "--keyspace", "merged", "split", "g")
	mergeAt(t, c, c.Client(t).In("merged"), []byte("t"))
	commitToMerged(t, c, "merged")
	c.MustCLI(t, "--keyspace", "expiring", "get", "extended")
}

// commitToMerged commits to both ends of a keyspace from writeMerged, and checks its counter.
func commitToMerged(t *testing.T, c *cluster.Cluster, space string) {
	run(t, c, space, "begin\nput a upgraded\nadd q 7\nadd z 1\ncommit\n")
	if got := strings.TrimSpace(c.MustCLI(t, "--keyspace", space, "get", "q", "-o", "raw")); got != "28" {
		t.Errorf("after four additions of 7, the counter is %s", got)
	}
}
