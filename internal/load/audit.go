package load

import (
	"context"
	"errors"

	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// AuditResult counts the acknowledged writes that were read back after the measurement.
type AuditResult struct {
	Checked int `json:"checked"`
	Errors  int `json:"errors"` // reads that failed; these keys were not checked
}

// auditReadsMax bounds the keys that are read back.
const auditReadsMax = 1024

// finish reads back a sample of each worker's acknowledged writes, so that even a write-only
// workload detects lost writes.
func (w *recordWorkload) finish(ctx context.Context) *AuditResult {
	if !w.mix.Writes() {
		return nil
	}
	return readBack(ctx, w.jobs)
}

func readBack(ctx context.Context, jobs []*recordJob) *AuditResult {
	a := &AuditResult{}
	each := max(1, auditReadsMax/len(jobs))
	for _, j := range jobs {
		if a.Checked+a.Errors >= auditReadsMax || ctx.Err() != nil {
			break
		}
		j.audit(ctx, each, a)
	}
	return a
}

func (j *recordJob) audit(ctx context.Context, most int, a *AuditResult) {
	for _, e := range j.ledger.acked {
		if most == 0 || ctx.Err() != nil {
			return
		}
		if e.recordPlus1 == 0 {
			continue
		}
		most--
		record := e.recordPlus1 - 1
		j.key = ycsb.AppendKey(j.key[:0], record, j.workload.mix.Order)
		readCtx, cancel := context.WithTimeout(ctx, j.workload.run.options.OpTimeout)
		_, err := j.read(readCtx, record)
		cancel()
		if err != nil && !errors.Is(err, ErrNotFound) {
			a.Errors++
			continue
		}
		a.Checked++
	}
}
