package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// distances holds the one-way delays between regions. Each region has one node.
type distances []time.Duration

// distancePairs gives the pair of regions for each element of distances.
var distancePairs = [][2]int{{0, 1}, {0, 2}, {1, 2}}

// parseDistances parses the value of -regions.
func parseDistances(text string) (distances, error) {
	var all distances
	for _, word := range splitList(text) {
		d, err := time.ParseDuration(word)
		if err != nil {
			return nil, err
		}
		if d < 0 || d > delayMax {
			return nil, fmt.Errorf("%v must be between 0s and %v", d, delayMax)
		}
		all = append(all, d)
	}
	if len(all) != len(distancePairs) {
		return nil, fmt.Errorf("%d delays are required: between regions 1 and 2, 1 and 3, 2 and 3", len(distancePairs))
	}
	return all, nil
}

// between returns the delay between two different regions.
func (d distances) between(a, b int) time.Duration {
	for i, p := range distancePairs {
		if p == [2]int{min(a, b), max(a, b)} {
			return d[i]
		}
	}
	return 0
}

// String lists the delay of each pair of regions.
func (d distances) String() string {
	var parts []string
	for i, p := range distancePairs {
		parts = append(parts, fmt.Sprintf("%d and %d %v", p[0]+1, p[1]+1, d[i]))
	}
	return "regions " + strings.Join(parts, ", ")
}

// regionName returns the locality of the node and client in a region.
func regionName(region int) string { return fmt.Sprintf("region=%d", region+1) }

// regionPoints are measured from each region, with one worker.
var regionPoints = []point{
	{name: "put", title: "put", workload: "put", workers: 1, contenders: []contender{kvdHash}},
	{name: "get", title: "linearizable get", workload: "get", workers: 1, contenders: []contender{kvdHash}},
	{
		name: "stale", title: fmt.Sprintf("get, stale by %v", staleReads), workload: "get", workers: 1,
		contenders: []contender{{label: "kvd", side: "kvd", space: spaceHash8, stale: staleReads}},
	},
	{name: "tx", title: "transaction of 2 keys, 2 partitions", workload: "tx", workers: 1, contenders: []contender{kvdCross}},
}

// runRegions measures client latency from each region, and reports where the leaders are.
func runRegions(ctx context.Context, s settings, about string, out io.Writer) error {
	started, err := startKvd(ctx, s, "kvd")
	if err != nil {
		return fmt.Errorf("starting kvd: %w", err)
	}
	d := &benchmark{settings: s, out: out, order: []side{started}, loaded: map[string]time.Time{}, errors: errorCounts{}}
	defer d.stop()
	t := table{head: []string{"client in", "leaders in region 1/2/3", "timestamps from"}}
	for _, p := range regionPoints {
		t.head = append(t.head, p.title+", p50 ms")
	}
	for region := range nodes {
		var row []string
		if row, err = d.regionRow(ctx, started, region); err != nil {
			err = fmt.Errorf("client in region %d: %w", region+1, err)
			break
		}
		t.rows = append(t.rows, row)
	}
	if ctx.Err() != nil {
		err = errInterrupted
	}
	fmt.Fprintln(out)
	t.writeText(out)
	if e := errorTable(d.errors); len(e.rows) > 0 {
		fmt.Fprintln(out, "\nerrors")
		e.writeText(out)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# Clients, leaders and timestamps in three regions\n\n%s\nOne node of kvd in each region, one worker.\n\n", about)
	t.writeMarkdown(&b)
	return errors.Join(err, writeFile(s.markdown, b.String()))
}

// regionRow moves the client to a region, waits for the leaders to settle, and measures all
// regionPoints.
func (d *benchmark) regionRow(ctx context.Context, s *kvdSide, region int) ([]string, error) {
	if err := d.network.moveClient(region); err != nil {
		return nil, err
	}
	if err := s.open(ctx, regionName(region)); err != nil {
		return nil, err
	}
	fmt.Fprintf(d.out, "\nclient in region %d\n", region+1)
	if err := d.load(ctx, regionPoints[0], kvdHash); err != nil {
		return nil, err
	}
	if err := d.follow(ctx, s, spaceHash8); err != nil {
		return nil, err
	}
	var p50 []string
	for _, p := range regionPoints {
		o := d.measure(ctx, p)
		if o.failure != nil {
			return nil, o.failure
		}
		p50 = append(p50, format(o.medians[0][p50MS]))
	}
	status, err := s.client.Admin().Status(ctx)
	if err != nil {
		return nil, err
	}
	row := []string{regionName(region), s.leaders(ctx, spaceHash8), regionName(s.memberOf(status.CoreLeader))}
	return append(row, p50...), nil
}
