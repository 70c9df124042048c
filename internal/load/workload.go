package load

import (
	"context"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// workload defines a benchmark. It creates the workers' jobs and verifies the data at the end.
type workload interface {
	// load writes the initial data. The result is nil if the workload needs none.
	load(ctx context.Context) (*LoadResult, error)
	// begin is the last step before the clock starts, whether the records were loaded or not.
	begin(ctx context.Context) error
	// job returns the job for the worker with the given number.
	job(number int) job
	// beside returns a background job that runs concurrently with the workers, or nil.
	beside() job
	// finish verifies the data after the run. It returns nil if there is no audit to report.
	finish(ctx context.Context) *AuditResult
	// distribution names the distribution from which records are chosen.
	distribution() string
}

// job generates and runs the operations of one worker goroutine.
type job interface {
	// operate runs the next operation and fills in the sample, except for its times.
	operate(ctx context.Context, s *sample)
}

// plain provides defaults for the optional steps of a workload.
type plain struct{}

func (plain) load(context.Context) (*LoadResult, error) { return nil, nil }
func (plain) begin(context.Context) error               { return nil }
func (plain) beside() job                               { return nil }
func (plain) distribution() string                      { return "uniform" }

// Names of the workloads that are not mixes of single-record operations.
const (
	workloadBank   = "bank"
	workloadTx     = "tx"
	workloadLists  = "list-append"
	workloadOrders = "order-entry"
)

// Workloads returns the names of all built-in workloads.
func Workloads() []string {
	return []string{
		"put", "get", "scan", "ycsb-a", "ycsb-b", "ycsb-c", "ycsb-d", "ycsb-e", "ycsb-f",
		workloadBank, workloadTx, workloadLists, workloadOrders,
	}
}

func newWorkload(r *run) (workload, error) {
	switch r.options.Workload {
	case workloadBank:
		return newBank(r)
	case workloadTx:
		return newTxWorkload(r)
	case workloadLists:
		return newLists(r)
	case workloadOrders:
		return newOrderEntry(r)
	}
	return newRecordWorkload(r)
}

// checkWorkload checks that the workload exists and that its mix is valid.
func (o Options) checkWorkload() error {
	switch o.Workload {
	case workloadBank, workloadTx, workloadLists, workloadOrders:
		return nil
	}
	mix, err := o.RecordMix()
	if err != nil {
		return err
	}
	if err := mix.Validate(); err != nil {
		return kv.Errorf(kv.Invalid, "%v", err)
	}
	return nil
}

func noSuchWorkload(name string) error {
	return kv.Errorf(kv.Invalid, "unknown workload %q: use one of %s", name, strings.Join(Workloads(), " "))
}
