package links

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	rounds   = flag.Int("rounds", 3, "rounds of each benchmark")
	from     = flag.Duration("from", 20*time.Second, "start of the window in which shares are counted, after the break")
	until    = flag.Duration("until", 40*time.Second, "end of that window")
	kills    = flag.Int("kills", 3, "leaders killed per round and build")
	baseline = flag.String("baseline", "", "directory with the kvd and kvcli to compare with; the default builds release 0.5.0")
	onlyRow  = flag.Int("row", 0, "the only fault to measure, from 1; 0 means all")
	builds   = flag.String("builds", "both", "which builds to measure under broken links: both, this or baseline")
)

type build struct {
	name     string
	binaries cluster.Binaries
}

// buildsOf returns this tree's build and the baseline, in an order that alternates with the round.
func buildsOf(b *testing.B, round int) []build {
	old := cluster.Binaries{Dir: *baseline, KVD: filepath.Join(*baseline, "kvd"), KVCLI: filepath.Join(*baseline, "kvcli")}
	if *baseline == "" {
		old = cluster.BuildReleased(b, cluster.SixthRelease)
	}
	all := []build{{"this", cluster.Build(b)}, {"baseline", old}}
	if round%2 == 1 {
		slices.Reverse(all)
	}
	return all
}

// row is a fault between the nodes, of which the first leads the core or the etcd keyspace.
type row struct {
	name  string
	nodes int
	cuts  [][2]int
}

var rows = []row{
	{"K cannot reach one of two", 3, [][2]int{{0, 1}}},
	{"the other two cannot reach each other", 3, [][2]int{{1, 2}}},
	{"K cannot reach two of four", 5, [][2]int{{0, 1}, {0, 2}}},
}

// settle gives a new cluster the time to spread its leaders.
const settle = 10 * time.Second

// BenchmarkBrokenLinks prints the shares of requests that succeed under each lasting fault, and the
// longest gap in the acknowledged puts to any partition. The rows run at the same time, each on a
// cluster of kvd start and on one of kvd etcd. The gap before the break shows the interval between
// the puts to a partition, or more if the machine is overloaded.
func BenchmarkBrokenLinks(b *testing.B) {
	for round := range *rounds {
		for _, build := range buildsOf(b, round) {
			if *builds == "both" || *builds == build.name {
				b.Run(fmt.Sprintf("round=%d/%s", round+1, build.name), func(b *testing.B) { measureRows(b, build) })
			}
		}
	}
}

func measureRows(b *testing.B, build build) {
	type trial struct {
		row
		*load
		broken time.Time
		leads  []int // partitions of the keyspace that each node led at the break, K first
	}
	var trials []*trial
	for i, r := range rows {
		if *onlyRow != 0 && *onlyRow != i+1 {
			continue
		}
		for _, asEtcd := range []bool{false, true} {
			s := launch(b, setup{nodes: r.nodes, asEtcd: asEtcd, binaries: &build.binaries}).connect(b)
			trials = append(trials, &trial{row: r, load: &load{site: s}})
		}
	}
	for _, x := range trials {
		x.load = startLoad(b, x.site, rates{puts: 20, transfers: 10})
	}
	time.Sleep(settle / 2)
	for _, x := range trials {
		x.site.spreadLeaders(b)
	}
	time.Sleep(settle / 2)
	for _, x := range trials {
		n := x.site.leaderFirst(b)
		x.leads = x.site.countLeaders(b, n)
		x.broken = time.Now()
		for _, cut := range x.cuts {
			x.site.FilterBetween(b, n[cut[0]], n[cut[1]], cluster.DropPackets)
		}
	}
	time.Sleep(*until)
	for _, x := range trials {
		x.cancel()
	}
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(out, "\n%s build, %v to %v after the break\tclient\tputs\ttransfers\tlongest gap\tgap before the break\tleaders\n", build.name, *from, *until)
	for _, x := range trials {
		x.stop()
		for _, via := range []string{viaGo, viaHTTP, viaEtcd} {
			if (via == viaEtcd) == x.site.asEtcd {
				begin, end := x.broken.Add(*from), x.broken.Add(*until)
				fmt.Fprintf(out, "%s\t%s\t%s\t%s\t%.2f s\t%.2f s\t%v\n", x.name, via,
					x.share(via, true, begin, end), x.share(via, false, begin, end), x.longestGap(via, x.broken, end).Seconds(),
					x.longestGap(via, x.broken.Add(-settle/2), x.broken).Seconds(), x.leads)
			}
		}
	}
	check(b, out.Flush())
	for _, x := range trials {
		x.site.RemoveFilters(b)
		late := func(r result) bool { return r.err != nil && r.began.After(x.broken.Add(*from)) }
		if i := slices.IndexFunc(x.results, late); i >= 0 {
			fmt.Printf("first failure in the window, %s, %s: %.200q\n", x.name, x.results[i].via, x.results[i].err)
		}
	}
	for _, x := range trials {
		x.verify(b)
	}
}

// spreadLeaders gives each node a share of the keyspace's leaders. The balancer also counts internal
// partitions, and may leave a node without any, so that a fault would affect no request.
func (s *site) spreadLeaders(b *testing.B) {
	all, err := s.Partitions(b)
	check(b, err)
	leads := map[kv.NodeID]int{}
	for _, p := range all {
		if p.Keyspace != keyspace {
			continue
		}
		to := p.Leader
		for _, r := range p.Replicas {
			if to == 0 || leads[r.Node] < leads[to] {
				to = r.Node
			}
		}
		leads[to]++
		if to != p.Leader {
			s.MoveLeader(b, fmt.Sprint(p.ID), s.Nodes[slices.IndexFunc(s.Nodes, func(n *cluster.Node) bool { return n.ID == to })])
		}
	}
}

// countLeaders returns the number of the load's partitions that each node leads.
func (s *site) countLeaders(b *testing.B, nodes []*cluster.Node) []int {
	all, err := s.Partitions(b)
	check(b, err)
	counts := make([]int, len(nodes))
	for _, p := range all {
		i := slices.IndexFunc(nodes, func(n *cluster.Node) bool { return n.ID == p.Leader })
		if i >= 0 && (p.Keyspace == keyspace || p.Keyspace == "etcd") {
			counts[i]++
		}
	}
	return counts
}

// share formats the result of succeeded.
func (l *load) share(via string, puts bool, begin, end time.Time) string {
	share, all := l.succeeded(via, puts, begin, end)
	return fmt.Sprintf("%.3f of %d", share, all)
}

// longestGap returns the longest part of a period in which some partition acknowledged no put. The
// load must have stopped.
func (l *load) longestGap(via string, begin, end time.Time) (longest time.Duration) {
	for p := range l.site.partitions {
		times := []time.Time{begin, end}
		for _, r := range l.results {
			if r.via == via && r.key != "" && r.partition == p && r.err == nil && r.ended.After(begin) && r.ended.Before(end) {
				times = append(times, r.ended)
			}
		}
		slices.SortFunc(times, time.Time.Compare)
		for i := 1; i < len(times); i++ {
			longest = max(longest, times[i].Sub(times[i-1]))
		}
	}
	return longest
}

// BenchmarkKilledLeader prints the longest gap in the Go client's puts to any partition after the
// core's leader, which also leads other partitions, is killed. The two builds take turns.
func BenchmarkKilledLeader(b *testing.B) {
	gaps := map[string][]time.Duration{}
	for round := range *rounds {
		for _, build := range buildsOf(b, round) {
			b.Run(fmt.Sprintf("round=%d/%s", round+1, build.name), func(b *testing.B) {
				gaps[build.name] = append(gaps[build.name], measureKills(b, build)...)
			})
		}
	}
	median := map[string]float64{}
	for _, name := range []string{"this", "baseline"} {
		all := gaps[name]
		if len(all) == 0 {
			return
		}
		slices.Sort(all)
		median[name] = (all[(len(all)-1)/2] + all[len(all)/2]).Seconds() / 2
		fmt.Printf("longest gap after a kill, %s build: median %.2f s of %v\n", name, median[name], all)
	}
	fmt.Printf("ratio of the medians: %.2f\n", median["this"]/median["baseline"])
}

func measureKills(b *testing.B, build build) (gaps []time.Duration) {
	const watched = 3 * time.Second
	s := launch(b, setup{nodes: 3, binaries: &build.binaries}).connect(b)
	s.endpoints = slices.DeleteFunc(s.endpoints, func(e endpoint) bool { return e.name != viaGo })
	l := startLoad(b, s, rates{puts: 300})
	var periods [][2]time.Time
	for range *kills {
		time.Sleep(settle / 2)
		leader := s.leaderFirst(b)[0]
		killed := time.Now()
		leader.Kill(b)
		time.Sleep(watched)
		l.awaitService(b) // a longer gap must not be cut short
		periods = append(periods, [2]time.Time{killed, time.Now()})
		leader.Restart(b)
		s.WaitHealthy(b)
	}
	l.verify(b)
	for _, p := range periods {
		gaps = append(gaps, l.longestGap(viaGo, p[0], p[1]).Round(time.Millisecond))
	}
	return gaps
}
