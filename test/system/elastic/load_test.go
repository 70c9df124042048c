package elastic

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const accounts = 100

// traffic is kvcli bench beside each phase. The accounts are loaded once, so their sum holds over all phases.
type traffic struct {
	t       *testing.T
	cluster *cluster.Cluster
	least   time.Duration // of a phase
	rows    []string      // of the report
}

func (l *traffic) phase(name string, do func()) {
	l.t.Log(name)
	runs := []*run{l.start("bank", "--accounts", fmt.Sprint(accounts), fmt.Sprint("--skip-load=", len(l.rows) > 0)), l.start("list-append")}
	began := time.Now()
	for _, r := range runs {
		select {
		case <-r.working:
		case <-r.ended:
		}
	}
	do()
	time.Sleep(max(l.least-time.Since(began), l.least/5)) // what the last step has held up counts, too
	row := fmt.Sprintf("| %s | %.0f |", name, time.Since(began).Seconds())
	for _, r := range runs {
		_ = r.cmd.Process.Signal(os.Interrupt) // if it has ended, its result says why
	}
	for _, r := range runs {
		total := r.result(l.t).Total
		row += fmt.Sprintf(" %.0f | %.1f | %.0f |", total.OpsPerSecond, total.Latency.P99MS, total.Latency.MaxMS)
	}
	l.rows = append(l.rows, row)
}

func (l *traffic) report() {
	l.t.Logf("\n| phase | s | bank, tx/s | p99, ms | max, ms | list-append, tx/s | p99, ms | max, ms |\n|---|--:|--:|--:|--:|--:|--:|--:|\n%s", strings.Join(l.rows, "\n"))
}

// run is one kvcli bench, until it is interrupted.
type run struct {
	cmd            *exec.Cmd
	out, talk      bytes.Buffer
	once           sync.Once
	working, ended chan struct{}
}

func (l *traffic) start(workload string, flags ...string) *run {
	args := []string{"--target", l.cluster.Target(), "-o", "json", "bench", "run", "--duration", "10m", "--no-warmup", "--workers", "2", "--workload", workload}
	r := &run{working: make(chan struct{}), ended: make(chan struct{})}
	r.cmd = exec.CommandContext(l.t.Context(), l.cluster.Binaries.KVCLI, append(args, flags...)...)
	r.cmd.Env, r.cmd.Stdout, r.cmd.Stderr = cluster.Environment(), &r.out, r
	child.EndWithParent(r.cmd, syscall.SIGKILL)
	if err := r.cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	go func() {
		_ = r.cmd.Wait() // it is interrupted
		close(r.ended)
	}()
	return r
}

// Write takes what the run says: its title, and then a line after each second of work.
func (r *run) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("p99")) {
		r.once.Do(func() { close(r.working) })
	}
	return r.talk.Write(b)
}

// result wants a run without a wrong value, and without an error that the client could not retry.
func (r *run) result(t *testing.T) (found load.Result) {
	<-r.ended
	if err := json.Unmarshal(r.out.Bytes(), &found); err != nil || found.Verdict != load.VerdictOK || len(found.Errors) > 0 || found.Total.Ops == 0 {
		t.Errorf("%+v, errors %+v, %v:\n%s", found.Outcome, found.Errors, err, &r.talk)
	}
	return found
}
