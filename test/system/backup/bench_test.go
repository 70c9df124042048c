package backup

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	rounds  = flag.Int("rounds", 3, "of each comparison")
	period  = flag.Duration("period", 10*time.Second, "of each run of puts")
	ttlKeys = flag.Int("ttl-keys", 1_000_000, "in the larger of the two runs that measure memory")
)

func startAsUsersDo(b *testing.B, nodes int) *cluster.Cluster {
	small := cluster.SmallFlags
	cluster.SmallFlags = nil
	defer func() { cluster.SmallFlags = small }()
	return cluster.Start(b, nodes)
}

// newKey returns the flags that encrypt and decrypt a backup.
func newKey(t testing.TB, c *cluster.Cluster) (encrypt, decrypt string) {
	identity := filepath.Join(t.TempDir(), "key")
	return "--encrypt-to=" + strings.TrimSpace(c.MustCLI(t, "backup", "keygen", identity)), "--identity=" + identity
}

// puts runs kvcli bench, and returns the puts per second.
func puts(b *testing.B, c *cluster.Cluster, args ...string) float64 {
	file := filepath.Join(b.TempDir(), "result")
	cmd := command(b, c, append([]string{"bench", "run", "--workload", "put", "--warmup", "2s", "--json", file}, args...)...)
	cmd.Stderr = nil
	must(b, cmd.Run())
	text, err := os.ReadFile(file)
	must(b, err)
	var result struct {
		Total struct {
			PerSecond float64 `json:"ops_per_second"`
		}
	}
	must(b, json.Unmarshal(text, &result))
	return result.Total.PerSecond
}

// BenchmarkS3Follower compares the throughput with and without a follower, and measures how long
// after its commit a write is in S3.
func BenchmarkS3Follower(b *testing.B) {
	w, c := startWeed(b), startAsUsersDo(b, 3)
	encrypt, _ := newKey(b, c)
	puts(b, c, "--duration", "1s") // loads the keys
	var ratios []float64
	for round := range *rounds {
		var with, without float64
		for _, followed := range [][]bool{{false, true}, {true, false}}[round%2] {
			if !followed {
				without = puts(b, c, "--skip-load", "--duration", period.String())
				continue
			}
			follower := start(b, command(b, c, "backup", "--follow", fmt.Sprint("s3://backups/", round), encrypt))
			awaitRestorable(b, c)
			with = puts(b, c, "--skip-load", "--duration", period.String())
			endWith(follower, syscall.SIGTERM)
		}
		b.Logf("%.0f puts/s with a follower, %.0f without", with, without)
		ratios = append(ratios, with/without)
	}
	b.ReportMetric(median(ratios), "with/without")

	var mu sync.Mutex
	stored := map[int64]time.Duration{} // how long after each Unix millisecond its changes were in S3
	proxy := w.proxy(b, func(out http.ResponseWriter, q *http.Request, body []byte, forward func() *httptest.ResponseRecorder) {
		a := forward()
		copyResponse(out, a.Header(), a.Code, a.Body)
		var s struct {
			Backup struct {
				From kv.Timestamp `json:"from,string"`
				To   kv.Timestamp `json:"to,string"`
			}
		}
		if line, _, _ := bytes.Cut(body, []byte("\n")); a.Code == http.StatusOK && strings.HasSuffix(q.URL.Path, ".seg") && json.Unmarshal(line, &s) == nil {
			mu.Lock()
			defer mu.Unlock()
			for ms := s.Backup.From.UnixMillis(); ms < s.Backup.To.UnixMillis(); ms++ {
				stored[ms] = time.Since(time.UnixMilli(ms))
			}
		}
	})
	follower := start(b, command(b, c, "backup", "--follow", "s3://open/risk", "--s3-endpoint", proxy, encrypt))
	awaitRestorable(b, c)
	length := *period * time.Duration(*rounds)
	rate := puts(b, c, "--skip-load", "--rate", "5000", "--duration", length.String())
	end := time.Now()
	time.Sleep(time.Second) // the cluster's time may be slightly behind this clock
	awaitRestorable(b, c)
	endWith(follower, syscall.SIGTERM)
	mu.Lock()
	defer mu.Unlock()
	// Only the time under load counts. An idle follower writes every five seconds, with nothing at risk.
	var delays []time.Duration
	for ms := end.Add(-length).UnixMilli(); ms < end.UnixMilli(); ms++ {
		delay, ok := stored[ms]
		if !ok {
			b.Fatalf("no segment covers %v", time.UnixMilli(ms))
		}
		delays = append(delays, delay)
	}
	slices.Sort(delays)
	b.Logf("at %.0f puts/s, a write is at risk for %v in the median, and at most %v", rate, median(delays), slices.Max(delays))
	b.ReportMetric(delays[len(delays)*99/100].Seconds(), "s-at-risk-p99")
}

func median[T float64 | time.Duration](all []T) T {
	slices.Sort(all)
	return (all[len(all)/2] + all[(len(all)-1)/2]) / 2
}

// cost is the duration and the peak resident memory of a command.
type cost struct{ seconds, megabytes float64 }

func measure(b *testing.B, c *cluster.Cluster, args ...string) (x cost) {
	began := time.Now()
	p := start(b, command(b, c, args...))
	for {
		// The peak in the exit status would include the memory of this process.
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
		if _, peak, ok := strings.Cut(string(status), "VmHWM:"); ok {
			_, _ = fmt.Sscan(peak, &x.megabytes)
			x.megabytes *= 1024 / 1e6
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-p.Ended():
			if x.seconds = time.Since(began).Seconds(); !p.State().Success() {
				b.Fatalf("%v: %v", args, p.State())
			}
			b.Logf("%s: %.1f s, %.0f MB, %.1f s of CPU", args[0], x.seconds, x.megabytes, (p.State().UserTime() + p.State().SystemTime()).Seconds())
			return x
		}
	}
}

// roundTrips fills a cluster once, and backs it up in each round. It then deletes the cluster, and
// restores the last backup into a new one in each round. It returns the medians.
func roundTrips(b *testing.B, w *weed, keys, size int, opts ...client.WriteOption) (backup, restore cost) {
	const patient = "--retry-for=10m" // reads wait until the nodes have applied the load
	var backups, restores []cost
	c := startAsUsersDo(b, 3)
	destroy := func() {
		c.KillAll(b)
		for _, n := range c.Nodes {
			n.Wipe(b)
		}
	}
	encrypt, decrypt := newKey(b, c)
	load(b, c, 8, keys, size, opts...)
	b.Logf("%d keys of %d bytes", keys, size)
	for range *rounds {
		send("DELETE", w.filer+"/buckets/backups/trip?recursive=true", "")
		backups = append(backups, measure(b, c, "backup", "s3://backups/trip", encrypt, patient))
	}
	destroy()
	for range *rounds {
		c = startAsUsersDo(b, 3)
		restores = append(restores, measure(b, c, "restore", "s3://backups/trip", decrypt, patient))
		destroy()
	}
	return medianCost(backups), medianCost(restores)
}

// medianCost returns the median of each quantity.
func medianCost(all []cost) cost {
	var seconds, megabytes []float64
	for _, x := range all {
		seconds, megabytes = append(seconds, x.seconds), append(megabytes, x.megabytes)
	}
	return cost{median(seconds), median(megabytes)}
}

// BenchmarkS3RoundTrip compares the time of a restore with that of its backup, and kvcli's memory
// with that for a tenth of the keys, without and with a TTL.
func BenchmarkS3RoundTrip(b *testing.B) {
	w := startWeed(b)
	tenfold := func(name string, keys, size int, opts ...client.WriteOption) {
		b.Run(name, func(b *testing.B) {
			smallBackup, smallRestore := roundTrips(b, w, keys/10, size, opts...)
			backup, restore := roundTrips(b, w, keys, size, opts...)
			b.ReportMetric(restore.seconds/backup.seconds, "restore/backup")
			b.ReportMetric(backup.megabytes/smallBackup.megabytes, "backup-memory-ratio")
			b.ReportMetric(restore.megabytes/smallRestore.megabytes, "restore-memory-ratio")
		})
	}
	tenfold("data", *megabytes*1e6 / *valueBytes, *valueBytes)
	tenfold("ttl", *ttlKeys, 100, client.WithTTL(24*time.Hour))
}
