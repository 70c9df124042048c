// Command footprint compares the cost of an embedded kvd node with that of an embedded etcd member, and
// prints a Markdown table of medians. Each measurement runs in a new process. It needs Linux.
//
// Both stores keep their default sizes and timeouts, have no port for clients, and are used through
// their in-process clients.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"github.com/kvd-db/kvd/embedded"
)

// settle lets the work that follows a start finish before the idle period begins.
const settle = 3 * time.Second

// figures maps the rows of the table to their values.
type figures map[string]float64

const (
	rowStart   = "First start, until a write is durable (ms)"
	rowRestart = "Restart, until a write is durable (ms)"
	rowMemory  = "Idle memory: growth of the resident set (MiB)"
	rowPrivate = "Idle memory, without mapped files (MiB)"
	rowCPU     = "Idle CPU (% of one core)"
	rowDisk    = "Disk space while open (MiB)"
)

// stores holds the functions that open a store and write one key.
var stores = map[string]func(ctx context.Context, dir string) (stop func() error, _ error){"kvd": startKVD, "etcd": startEtcd}

func main() {
	rounds := flag.Int("rounds", 5, "number of measurements of each store")
	idle := flag.Duration("idle", 20*time.Second, "length of the idle period")
	dir := flag.String("dir", os.TempDir(), "directory on the disk to use")
	child := flag.String("child", "", "measure this store in -dir once, and print JSON")
	flag.Parse()
	var err error
	switch {
	case stores[*child] != nil:
		err = measure(*child, *dir, *idle)
	case *child != "" || *rounds < 1 || *idle <= 0:
		err = errors.New("-rounds and -idle must be positive, and -child must be kvd or etcd")
	default:
		err = compare(*dir, *rounds, *idle)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func compare(parent string, rounds int, idle time.Duration) error {
	root, err := os.MkdirTemp(parent, "footprint")
	if err != nil {
		return err
	}
	defer os.RemoveAll(root)
	if root, err = filepath.Abs(root); err != nil {
		return err
	}
	samples := map[[2]string][]float64{} // by store and row
	for round := range rounds {
		for _, store := range []string{"kvd", "etcd"} {
			for _, idle := range []time.Duration{idle, 0} {
				cmd := exec.Command("/proc/self/exe", "-child", store, "-dir", filepath.Join(root, fmt.Sprint(store, round)), "-idle", idle.String())
				cmd.Stderr = os.Stderr
				out, err := cmd.Output()
				var f figures
				if err = errors.Join(err, json.Unmarshal(out, &f)); err != nil {
					return fmt.Errorf("%s: %w", store, err)
				}
				for row, value := range f {
					samples[[2]string{store, row}] = append(samples[[2]string{store, row}], value)
				}
			}
		}
	}
	cell := func(store, row string) string {
		s := slices.Sorted(slices.Values(samples[[2]string{store, row}]))
		return fmt.Sprintf("%.2f (%.2f to %.2f)", (s[(rounds-1)/2]+s[rounds/2])/2, s[0], s[rounds-1])
	}
	fmt.Printf("| Median and range of %d runs | kvd | etcd %s |\n|---|--:|--:|\n", rounds, version.Version)
	for _, row := range []string{rowStart, rowRestart, rowMemory, rowPrivate, rowCPU, rowDisk} {
		fmt.Printf("| %s | %s | %s |\n", row, cell("kvd", row), cell("etcd", row))
	}
	return nil
}

// measure prints the figures of a first start or, if idle is 0, of a restart.
func measure(store, dir string, idle time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resident, private, err := memory()
	if err != nil {
		return err
	}
	began := time.Now()
	stop, err := stores[store](ctx, dir)
	if err != nil {
		return err
	}
	took := time.Since(began).Seconds() * 1000
	f := figures{rowRestart: took}
	if idle > 0 {
		time.Sleep(settle)
		before := cpuTime()
		time.Sleep(idle)
		f = figures{rowStart: took, rowCPU: 100 * float64(cpuTime()-before) / float64(idle)}
		r, p, memoryErr := memory()
		f[rowMemory], f[rowPrivate] = r-resident, p-private
		err = errors.Join(memoryErr, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil {
				f[rowDisk] += float64(info.Sys().(*syscall.Stat_t).Blocks) * 512 / (1 << 20)
			} else if !errors.Is(err, fs.ErrNotExist) { // the store renames temporary files
				return err
			}
			return nil
		}))
	}
	return errors.Join(err, stop(), json.NewEncoder(os.Stdout).Encode(f))
}

// memory returns the resident set after a garbage collection, with and without mapped files, in MiB.
func memory() (resident, private float64, err error) {
	debug.FreeOSMemory()
	text, err := os.ReadFile("/proc/self/statm")
	var size, mapped float64
	if err == nil {
		_, err = fmt.Sscan(string(text), &size, &resident, &mapped)
	}
	page := float64(os.Getpagesize()) / (1 << 20)
	return resident * page, (resident - mapped) * page, err
}

func cpuTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // fails only for invalid arguments
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

func startKVD(ctx context.Context, dir string) (func() error, error) {
	db, err := embedded.Open(ctx, dir)
	if err != nil {
		return nil, err
	}
	_, err = db.Put(ctx, []byte("key"), []byte("value"))
	return db.Close, err
}

func startEtcd(ctx context.Context, dir string) (func() error, error) {
	c := embed.NewConfig()
	c.Dir, c.LogLevel = dir, "fatal"
	free := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	c.ListenPeerUrls, c.AdvertisePeerUrls, c.ListenClientUrls, c.AdvertiseClientUrls = free, free, nil, nil
	c.InitialCluster = c.InitialClusterFromName(c.Name)
	e, err := embed.StartEtcd(c)
	if err != nil {
		return nil, err
	}
	select {
	case <-e.Server.ReadyNotify():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	_, err = v3client.New(e.Server).Put(ctx, "key", "value")
	return func() error { e.Close(); return nil }, err
}
