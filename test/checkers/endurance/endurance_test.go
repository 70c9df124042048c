package endurance

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/checkers/limits/chosen"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	periods  = flag.Int("periods", 0, "run for this many retention periods; fewer than 6 only measure how backlogs drain")
	keys     = flag.Int("keys", 120_000, "the number of small keys")
	rate     = flag.Int("rate", 300, "overwrites of small keys per second; a third as many are read")
	saturate = flag.Duration("saturate", 0, "how long TestSaturation writes")
	bugs     = flag.Bool("bugs", false, "enable planted bugs in the nodes, and pass only if all are found")
	picture  = flag.String("picture", "", "draw the run in this SVG file")
)

// period is the retention.
var period = chosen.Value("/retention", kv.RetentionMin)

// run is the state of one test.
type run struct {
	*testing.T
	ctx     context.Context // ends the load
	workers sync.WaitGroup
	cluster *cluster.Cluster
	spare   *cluster.Node // not in the cluster at first
	db      *client.Client
	etcd    []string // the nodes' etcd ports
	admins  []string // their admin ports
	backup  *os.Process

	watching sync.Mutex   // held while the watch is away
	watched  atomic.Int64 // the watch's position, in Unix milliseconds
	written  atomic.Int64 // bytes written to the default keyspace since it was loaded
	live     atomic.Int64 // bytes by which its newest versions have grown since then

	mu        sync.Mutex
	latencies []time.Duration // of the small puts since the last sample
	samples   []sample
}

func TestEndurance(t *testing.T) {
	if *periods == 0 {
		t.Skip("make endurance runs this test")
	}
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Fatal(err)
	}
	if *bugs {
		plantBugs(t)
	}
	r := start(t)
	ctx, stop := context.WithCancel(t.Context())
	defer r.workers.Wait()
	defer stop()
	r.ctx = ctx
	r.startLoad()
	r.startBackup()
	r.every("sampling", period/samplesPerPeriod, r.takeSample)
	began, faults := time.Now(), []func(){r.feedsAway, r.nodeAway, func() { r.replaceNode(drainTimeout) }}
	total := time.Duration(*periods) * period
	for i := 0; time.Since(began)+period/2 < total*2/3 && !t.Failed(); i++ {
		faults[i%len(faults)]()
		if *periods < 6 {
			return
		}
		// A new leader of the core collects nothing for half a period.
		time.Sleep(max(period/2, total/20))
	}
	for time.Since(began) < total && !t.Failed() {
		time.Sleep(time.Second)
	}
	stop()
	r.workers.Wait()
	if *picture != "" {
		r.must(os.WriteFile(*picture, draw(r.samples), 0o644))
	}
	outside := r.judge()
	if *bugs {
		r.expectBugs(outside)
		return
	}
	for _, f := range outside {
		r.Errorf("out of bounds at the end: %s", f.title)
	}
	r.checkAlerts(promtool, r.samples[len(r.samples)*2/3:])
	r.checkReplicas()
	if period == kv.RetentionMin && !t.Failed() {
		r.comparePeaks()
	}
}

func (r *run) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func start(t *testing.T) *run {
	if period == kv.RetentionMin {
		cluster.SmallFlags = nil
	}
	c := cluster.New(t, 4, "--retention", period.String())
	ports := cluster.FreeAddresses(t, 6)
	r := &run{T: t, ctx: t.Context(), cluster: c, spare: c.Nodes[3], etcd: ports[:3], admins: ports[3:]}
	c.Nodes = c.Nodes[:3:3]
	for i, n := range c.Nodes {
		n.Flags = []string{"--etcd-listen", r.etcd[i], "--admin-listen", r.admins[i]}
	}
	c.Restart(t)
	c.WaitHealthy(t)
	r.db = c.Client(t)
	r.must(r.db.Admin().CreateKeyspace(r.ctx, "app", client.ByRange())) // every sample counts its keys
	return r
}

// every calls step at a fixed rate until the load ends. Its first failure fails the test.
func (r *run) every(what string, interval time.Duration, step func(i int) error) {
	r.workers.Go(func() {
		for i, next := 0, time.Now(); ; i++ {
			next = next.Add(interval)
			select {
			case <-r.ctx.Done():
				return
			case <-time.After(time.Until(next)):
			}
			if err := step(i); err != nil && r.ctx.Err() == nil {
				r.Errorf("%s, step %d at %v: %v", what, i, time.Now().UTC(), err)
				return
			}
		}
	})
}

// kvcli returns a command that may run for longer than cluster.Patience.
func (r *run) kvcli(args ...string) *exec.Cmd {
	cmd := exec.Command(r.cluster.Binaries.KVCLI, append([]string{"--target", r.cluster.Target()}, args...)...)
	cmd.Env, cmd.Stderr = cluster.Environment(), r.Output()
	child.EndWithParent(cmd, syscall.SIGKILL)
	return cmd
}

// checkReplicas compares the replicas, of which one may have gigabytes of versions.
func (r *run) checkReplicas() {
	began := time.Now()
	if out, err := r.kvcli("--timeout", drainTimeout.String(), "check").Output(); err != nil {
		r.Errorf("kvcli check: %v\n%s", err, out)
	}
	r.Logf("the replicas were compared in %.1f s", time.Since(began).Seconds())
}

func (r *run) startBackup() {
	cmd := r.kvcli("backup", filepath.Join(r.cluster.Dir, "backup"), "--follow")
	r.must(cmd.Start())
	r.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	r.backup = cmd.Process
	r.awaitDrained("the first backup", r.backupAge)
}

func (r *run) backupAge() time.Duration {
	s, err := r.db.Admin().Status(r.ctx)
	if err != nil || s.Backup == nil {
		return drainTimeout
	}
	return s.Backup.Age
}

func (r *run) watchAge() time.Duration { return time.Since(time.UnixMilli(r.watched.Load())) }

const (
	drainedAge   = 4 * time.Second // a backup stores every second, and reports every other second
	drainTimeout = 5 * time.Minute
)

func (r *run) awaitDrained(what string, age func() time.Duration) {
	began := time.Now()
	for ; age() > drainedAge && !r.Failed(); time.Sleep(200 * time.Millisecond) {
		if time.Since(began) > drainTimeout {
			r.Errorf("%s is still %v behind after %v", what, age(), drainTimeout)
		}
	}
	r.Logf("%s has caught up in %.1f s", what, time.Since(began).Seconds())
}

// feedsAway suspends the backup and the watch for half a period, and then has both catch up at once.
func (r *run) feedsAway() {
	r.must(r.backup.Signal(syscall.SIGSTOP))
	before := r.written.Load()
	r.watching.Lock()
	time.Sleep(period / 2)
	r.watching.Unlock()
	r.Logf("the backup and the watch have missed %d MB in %v", (r.written.Load()-before)/1e6, period/2)
	r.must(r.backup.Signal(syscall.SIGCONT))
	var all sync.WaitGroup
	all.Go(func() { r.awaitDrained("the watch", r.watchAge) })
	all.Go(func() { r.awaitDrained("the backup", r.backupAge) })
	defer all.Wait()
	for began := time.Now(); r.scrape().get("kvd_feed_lag_seconds") < period.Seconds()/4; time.Sleep(time.Second) {
		if time.Since(began) > cluster.Patience {
			r.Error("no node has reported the lag of the backup or the watch")
			return
		}
	}
}

// Node 0 is never restarted, so that its leaks add up.

func (r *run) nodeAway() {
	n := r.cluster.Nodes[1]
	n.Kill(r)
	time.Sleep(period / 4)
	n.Restart(r)
	r.cluster.WaitHealthy(r)
}

func (r *run) replaceNode(timeout time.Duration) {
	n, began := r.cluster.Nodes[2], time.Now()
	n.Kill(r)
	n.Wipe(r)
	n.Restart(r)
	for s := (cluster.Status{}); !s.Healthy; s, _ = r.cluster.Status(r) {
		if time.Sleep(time.Second); time.Since(began) > timeout {
			r.Fatalf("the node is not replaced: %v", s.Unhealthy)
		}
	}
	r.Logf("a node was replaced in %.1f s", time.Since(began).Seconds())
}

func expect[T comparable](what string, got, want T, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("%s is %v, want %v", what, got, want)
	}
	return err
}
