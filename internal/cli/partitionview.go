package cli

import (
	"cmp"
	"slices"

	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

// topDefault is the default number of partitions that --big and --hot list.
const topDefault = 20

// partitionView selects the partitions to list and the columns of the table.
type partitionView struct {
	big, hot, unhealthy, why bool
	limit                    int
}

func (v *partitionView) add(f *pflag.FlagSet) {
	f.BoolVar(&v.big, "big", false, "sort by size, largest first")
	f.BoolVar(&v.hot, "hot", false, "list only partitions that receive requests, busiest first")
	f.BoolVar(&v.unhealthy, "unhealthy", false, "list only partitions that have a problem")
	f.BoolVar(&v.why, "why", false, "add the reason for each partition's placement to the table")
	f.IntVar(&v.limit, "limit", 0, "`N` maximum number of partitions to list; 0 lists all (default: 20 with --big or --hot, otherwise all)")
}

func (v *partitionView) check(f *pflag.FlagSet) error {
	switch {
	case v.big && v.hot:
		return usage("--big and --hot select different sort orders: pass only one")
	case v.limit < 0:
		return usage("--limit %d: must be 0 or more", v.limit)
	case (v.big || v.hot) && !f.Changed("limit"):
		v.limit = topDefault
	}
	return nil
}

// choose filters, sorts and truncates all in place.
func (v *partitionView) choose(all []kv.PartitionInfo) ([]kv.PartitionInfo, error) {
	if (v.hot || v.unhealthy) && slices.ContainsFunc(all, func(p kv.PartitionInfo) bool { return p.Detail == nil }) {
		return nil, kv.Errorf(kv.Unavailable, "the core's leader has not reported the load and problems of the partitions")
	}
	all = slices.DeleteFunc(all, func(p kv.PartitionInfo) bool {
		return v.unhealthy && p.Detail.Trouble == "" || v.hot && p.Detail.Requests == 0
	})
	switch {
	case v.big:
		slices.SortStableFunc(all, func(a, b kv.PartitionInfo) int { return cmp.Compare(b.Bytes, a.Bytes) })
	case v.hot:
		slices.SortStableFunc(all, func(a, b kv.PartitionInfo) int {
			return cmp.Compare(b.Detail.Requests, a.Detail.Requests)
		})
	}
	if v.limit > 0 {
		all = all[:min(len(all), v.limit)]
	}
	return all, nil
}

// row returns the fields to print for one partition. A table has only the columns that the flags
// select, so that it fits a terminal. Other formats have all fields.
func (v *partitionView) row(f output.Format, plain, detail output.Record) output.Record {
	var asked []string
	if v.big {
		asked = append(asked, "keys", "bytes", "garbage", "skew", "skew_key")
	}
	if v.hot {
		asked = append(asked, "requests_per_second", "written_bytes_per_second", "skew", "skew_key")
	}
	if v.unhealthy {
		asked = append(asked, "replicas", "trouble")
	}
	if v.why {
		asked = append(asked, "replicas", "reason")
	}
	all := slices.Concat(plain, detail)
	switch {
	case f != output.Table:
		return all
	case asked == nil:
		return plain
	}
	asked = append(asked, "id", "keyspace", "start", "end", "leader")
	return slices.DeleteFunc(all, func(f output.Field) bool { return !slices.Contains(asked, f.Name) })
}

// detailRecord returns a partition's load and placement fields, which are empty if d is nil.
func detailRecord(t *kv.Topology, d *kv.PartitionDetail) output.Record {
	var requests, written, skew, key, trouble, reason any
	if d != nil {
		requests, written, skew, trouble, reason = d.Requests, output.Size(
			d.Written), d.Skew.String(), d.Trouble, d.Reason
		if len(d.SkewKey) > 0 {
			_, user, _ := userSpan(t, kv.Span{Start: d.SkewKey})
			key = output.Key(user)
		}
	}
	return output.Record{
		{Name: "requests_per_second", Value: requests},
		{Name: "written_bytes_per_second", Value: written},
		{Name: "skew", Value: skew},
		{Name: "skew_key", Value: key},
		{Name: "trouble", Value: trouble},
		{Name: "reason", Value: reason},
	}
}
