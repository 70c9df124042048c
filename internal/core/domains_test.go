package core

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// zoned founds a cluster with one node for each locality.
func zoned(t *testing.T, replicas int, version kv.Version, localities ...string) *fakeCluster {
	f := newFakeCluster(t, Options{Self: 1, SuspectAfter: time.Second, DeadAfter: 30 * time.Second, OperatorPause: time.Second})
	f.found(len(localities), replicas, func(i int) string { return localities[i-1] })
	f.m.lead.env.propose(&raiseVersion{Version: version})
	f.run(4 * time.Second)
	return f
}

func zones(letters string) (localities []string) {
	for _, z := range letters {
		localities = append(localities, "zone="+string(z))
	}
	return localities
}

func (f *fakeCluster) joinAt(locality string) {
	n := len(f.nodes) + 1
	id := f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: fmt.Sprintf("n%d:1", n), Locality: locality, Nonce: uint64(100 + n)}})
	f.commit()
	f.addNode(f.must(id).Join.Node)
}

// majorities returns the failure domains that contain at least half of the given localities,
// coarsest first.
func majorities(localities []string) (domains []string) {
	held := map[string]int{}
	for _, l := range localities {
		for i, c := range l + "," {
			if c == ',' && i > 0 {
				held[l[:i]]++
			}
		}
	}
	for _, d := range slices.Sorted(maps.Keys(held)) {
		if 2*held[d] >= len(localities) {
			domains = append(domains, d)
		}
	}
	return domains
}

// weakness returns the domains whose loss stops some partition, and the fewest voters of any data
// partition.
func (f *fakeCluster) weakness() (fatal []string, fewest int) {
	fewest = kv.ReplicasMax
	for id, p := range f.parts {
		var localities []string
		for _, r := range p.desc.Replicas {
			if n, _ := f.m.Node(r.Node); r.Role == kv.RoleVoter {
				localities = append(localities, n.Locality)
			}
		}
		if fatal = append(fatal, majorities(localities)...); id != kv.SystemPartition {
			fewest = min(fewest, len(localities))
		}
	}
	slices.Sort(fatal)
	return slices.Compact(fatal), fewest
}

// fewestFatal tries every placement of three voters.
func fewestFatal(localities []string) int {
	fewest := kv.ReplicasMax
	for i, a := range localities {
		for j, b := range localities[:i] {
			for _, c := range localities[:j] {
				fewest = min(fewest, len(majorities([]string{a, b, c})))
			}
		}
	}
	return fewest
}

// randomLocalities draws from skewed distributions, since uneven domains are the hard case.
func randomLocalities(rng *rand.Rand, n int) (all []string) {
	tiers, width := []string{"region", "zone", "rack"}[:1+rng.IntN(3)], 2+rng.IntN(3)
	for range n {
		var parts []string
		for _, tier := range tiers {
			parts = append(parts, fmt.Sprintf("%s=%d", tier, min(rng.IntN(width), rng.IntN(width+1))))
		}
		if rng.IntN(20) == 0 {
			parts = nil
		}
		all = append(all, strings.Join(parts, ","))
	}
	return all
}

// Nodes join one by one, and keyspaces are created in between. The cluster never comes to depend on
// more failure domains, and on others only if they are fewer. With three replicas it depends on as
// few as any placement could, and its status names exactly those.
func TestAddingNodesNeverWeakensACluster(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 62))
		all, founders, replicas := randomLocalities(rng, 9), 3+rng.IntN(4), []int{3, 3, 5, 7}[rng.IntN(4)]
		f := zoned(t, replicas, kv.VersionNewest, all[:founders]...)
		var before []string
		votersBefore := 0
		for n := founders; n <= len(all); n++ {
			if n > founders {
				f.joinAt(all[n-1])
			}
			f.create(fmt.Sprint("k", n), 2)
			f.run(20 * time.Second)
			fatal, voters := f.weakness()
			fail := func(format string, args ...any) {
				t.Helper()
				t.Fatalf("seed %d, %d replicas on %q: %s", seed, replicas, all[:n], fmt.Sprintf(format, args...))
			}
			if n > founders && (len(fatal) >= len(before) && !slices.Equal(fatal, before) || voters < votersBefore) {
				fail("it depends on %q with %d voters; before the last node, on %q with %d", fatal, voters, before, votersBefore)
			}
			before, votersBefore = fatal, voters
			status := f.m.status()
			if best := fewestFatal(all[:n]); replicas == 3 && (len(fatal) != best || len(status.Unhealthy) > 0) {
				fail("it depends on %q, and %d domains would do; the status has %q", fatal, best, status.Unhealthy)
			}
			var reported []string
			for _, l := range status.Losses[1:] {
				reported = append(reported, l.Fatal...)
			}
			if slices.Sort(reported); !slices.Equal(reported, fatal) {
				fail("it depends on %q, and the status says %q", fatal, reported)
			}
		}
	}
}

func (f *fakeCluster) wantCore(voters int, survived, fatal string) {
	f.t.Helper()
	s, x := f.m.status().Survival()
	if has, wants := f.coreOf(); has != voters || wants != voters || strings.Join(s, ", ") != survived || strings.Join(x, ", ") != fatal {
		f.t.Errorf("the core has %d voters and wants %d; the cluster survives the loss of %q, and not of %q", has, wants, s, x)
	}
}

func TestCoreSizeFollowsZones(t *testing.T) {
	f := zoned(t, 3, kv.VersionNewest, zones("abcaaa")...)
	f.run(10 * time.Second)
	f.wantCore(3, "any node, any zone", "")
	f.nodes[3].alive = false // Five steady nodes are left, and four of them are in one zone.
	f.run(15 * time.Second)
	if _, wants := f.coreOf(); wants != 3 {
		t.Errorf("while zone c is down the core wants %d voters", wants)
	}
	f.nodes[3].alive = true
	f.joinAt("zone=b")
	f.run(15 * time.Second)
	f.wantCore(5, "any node, any zone", "")
	f.nodes[7].alive = false // Its voter could only be replaced in zone a.
	f.run(time.Minute)
	f.wantCore(3, "any node, any zone", "")
}

// With two zones one must hold the majorities. Replacing a node does not change which.
func TestTwoZonesKeepTheirRoles(t *testing.T) {
	f := zoned(t, 3, kv.VersionNewest, zones("aab")...)
	f.create("k", 12)
	for _, l := range zones("bbba") {
		f.joinAt(l)
	}
	f.run(20 * time.Second)
	f.must(f.setDuty(1, kv.DutyLeaving))
	f.run(30 * time.Second)
	f.wantCore(3, "any node, zone=b", "zone=a")
	f.wantHealthy()
}
