package daemon

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// transferSummary is the JSON output of kvcli import and kvcli verify.
type transferSummary struct {
	Imported int     `json:"imported"`
	Verified int     `json:"verified"`
	Bytes    int64   `json:"bytes"`
	Skipped  int     `json:"skipped"`
	Retries  int     `json:"retries"`
	Seconds  float64 `json:"seconds"`
	GapMS    float64 `json:"longest_write_gap_ms"`
}

// partitionRow is one row of the JSON output of kvcli partitions.
type partitionRow struct {
	ID       uint64    `json:"id"`
	Keyspace string    `json:"keyspace"`
	Leader   kv.NodeID `json:"leader"`
}

// importWithFailure imports the source tree, and kills a node during the import.
func (d *demo) importWithFailure(ctx context.Context) error {
	var err error
	if d.files, err = countFiles(d.source); err != nil {
		return err
	}
	d.report("importing %d files from %s", d.files, d.source)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	var sum transferSummary
	go func() {
		done <- d.ask(ctx, &sum, "--keyspace", "files", "import", "--from-dir", d.source, "--allow-skipped")
	}()
	if err := d.killDuringImport(ctx, done); err != nil {
		cancel()
		<-done // wait for the import to exit before the cluster is stopped
		return err
	}
	if err := <-done; err != nil {
		return err
	}
	d.report("imported %d files, %.1f MB, in %.1f s; %d skipped, %d writes retried", sum.Imported, float64(sum.Bytes)/1e6, sum.Seconds, sum.Skipped, sum.Retries)
	d.report("the longest time without a successful write was %.0f ms", sum.GapMS)
	if sum.Imported+sum.Skipped < d.files {
		return kv.Errorf(kv.Internal, "%d files were imported or skipped, but the directory contains %d", sum.Imported+sum.Skipped, d.files)
	}
	return nil
}

// killDuringImport waits until a third of the files are imported, kills the node that leads the
// most partitions, and restarts it shortly afterward. If the import finishes first, its result is
// put back into done for the caller.
func (d *demo) killDuringImport(ctx context.Context, done chan error) error {
	const (
		lookEvery = 100 * time.Millisecond
		downFor   = 2 * time.Second
	)
	victim := kv.NodeID(0)
	for victim == 0 {
		select {
		case err := <-done:
			done <- err
			if err != nil {
				return nil // the caller reads the error from done
			}
			d.report("the import finished before a node could be killed")
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(lookEvery):
		}
		if keys, err := d.count(ctx); err != nil || keys < d.files/3 {
			continue // the import itself reports any real failure
		}
		var rows []partitionRow
		if err := d.ask(ctx, &rows, "partitions"); err != nil {
			return err
		}
		victim = busiest(rows)
	}
	n := d.cluster.node(victim)
	if n == nil {
		return kv.Errorf(kv.Internal, "the cluster reports node %d, which the demo did not start", victim)
	}
	d.report("kill -9 %d: node %d leads most partitions", n.process.PID(), n.Node)
	n.process.Kill()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(downFor):
	}
	if err := d.cluster.restart(ctx, n); err != nil {
		return err
	}
	d.report("node %d is back as process %d", n.Node, n.process.PID())
	return nil
}

// ask runs a kvcli command and decodes its JSON output into answer.
func (d *demo) ask(ctx context.Context, answer any, args ...string) error {
	out, err := d.kvcli(ctx, args...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(out, answer); err != nil {
		return kv.Errorf(kv.Internal, "cannot parse the output of kvcli %s: %v", strings.Join(args, " "), err)
	}
	return nil
}

// count returns the number of files imported so far.
func (d *demo) count(ctx context.Context) (int, error) {
	var row struct {
		Count int `json:"count"`
	}
	err := d.ask(ctx, &row, "--keyspace", "files", "count")
	return row.Count, err
}

// busiest returns the node that leads the most partitions. The lowest ID wins a tie.
func busiest(rows []partitionRow) (node kv.NodeID) {
	leads := map[kv.NodeID]int{}
	for _, r := range rows {
		if r.Leader != 0 {
			leads[r.Leader]++
		}
	}
	for n, count := range leads {
		if node == 0 || count > leads[node] || count == leads[node] && n < node {
			node = n
		}
	}
	return node
}

// compare reads every key back and compares it with its file.
func (d *demo) compare(ctx context.Context) error {
	var sum transferSummary
	if err := d.ask(ctx, &sum, "--keyspace", "files", "verify", "--from-dir", d.source, "--allow-skipped"); err != nil {
		return err
	}
	d.report("read all %d files back and compared every byte of %.1f MB: all equal", sum.Verified, float64(sum.Bytes)/1e6)
	return nil
}

// check compares the replicas of all partitions.
func (d *demo) check(ctx context.Context) error {
	for _, pair := range [][2]string{
		{"amber", "a resin"}, {"jade", "a stone"}, {"opal", "a stone"}, {"pearl", "no stone"},
	} {
		if _, err := d.kvcli(ctx, "--keyspace", "names", "put", pair[0], pair[1]); err != nil {
			return err
		}
	}
	if _, err := d.kvcli(ctx, "check"); err != nil {
		return err
	}
	d.report("kvcli check: the replicas of every partition are identical")
	return nil
}
