package load

import (
	"context"
	"errors"
)

// AuditResult counts the acknowledged writes that were read back after the measurement.
type AuditResult struct {
	Checked int `json:"checked"`
	Errors  int `json:"errors"` // reads that failed; these keys were not checked
}

// auditReadsMax bounds the keys that are read back.
const auditReadsMax = 1024

// auditErrorsMax bounds the failed reads, because each may take a whole timeout. The remaining keys
// count as errors without being read.
const auditErrorsMax = 3

// finish reads back a sample of each worker's acknowledged writes, so that even a write-only
// workload detects lost writes.
func (w *recordWorkload) finish(ctx context.Context) *AuditResult {
	w.run.countRecords(ctx, w.records.Limit())
	if !w.mix.Writes() {
		return nil
	}
	return readBack(ctx, w.jobs)
}

func readBack(ctx context.Context, jobs []*recordJob) *AuditResult {
	a := &AuditResult{}
	each := max(1, auditReadsMax/len(jobs))
	for _, j := range jobs {
		if a.Checked+a.Errors >= auditReadsMax {
			break
		}
		j.audit(ctx, each, a)
	}
	return a
}

func (j *recordJob) audit(ctx context.Context, most int, a *AuditResult) {
	for _, e := range j.ledger.acked {
		if most == 0 {
			return
		}
		if e.recordPlus1 == 0 {
			continue
		}
		most--
		if a.Errors >= auditErrorsMax || ctx.Err() != nil {
			a.Errors++
			continue
		}
		record := e.recordPlus1 - 1
		j.key = j.workload.key(j.key[:0], record)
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
