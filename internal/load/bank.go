package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The initial balance of an account, and the largest amount of a transfer.
const (
	balanceAtFirst = 1000
	transferMax    = 10
)

// bank is a workload that transfers money between accounts. The total must never change. An auditor
// runs concurrently with the workers and repeatedly sums all accounts.
type bank struct {
	plain
	run      *run
	tx       Transactor
	unread   Transferer // nil unless BankOptions.Unread is set
	accounts [][]byte
	total    int64
	// since is a timestamp at which all accounts existed. Audits of earlier states are ignored.
	since uint64
}

func newBank(r *run) (*bank, error) {
	n := r.options.Bank.Accounts
	b := &bank{run: r, accounts: accountKeys(n), total: int64(n) * balanceAtFirst}
	if r.options.Bank.Unread {
		var ok bool
		b.unread, ok = as[Transferer](r.target)
		if !ok {
			return nil, kv.Errorf(kv.Invalid, "%s cannot transfer without reading: choose another workload", describe(r.target).Name)
		}
	}
	var err error
	b.tx, err = transactorOf(r.target)
	return b, err
}

func accountKeys(n int) (keys [][]byte) {
	for i := range n {
		keys = append(keys, fmt.Appendf(nil, "account%05d", i))
	}
	return keys
}

func (b *bank) load(ctx context.Context) (*LoadResult, error) {
	return loadPairs(ctx, b.run.target, b.run.options, len(b.accounts),
		func(n int, key, value []byte) ([]byte, []byte) {
			return append(key, b.accounts[n]...), strconv.AppendInt(value, balanceAtFirst, 10)
		})
}

// begin records a timestamp at which all accounts exist, and runs the first audit. With SkipLoad,
// it fails if the existing accounts do not match the options, because no sum could then be correct.
func (b *bank) begin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, b.run.options.OpTimeout)
	defer cancel()
	at, found, err := b.tx.View(ctx, b.accounts, 0)
	if err != nil {
		return err
	}
	b.since = at
	if problems := b.judge(found); b.run.options.SkipLoad && len(problems) > 0 {
		return kv.Errorf(kv.Invalid, "the existing accounts do not match this run (%s): omit --skip-load to load them", strings.Join(problems, ", "))
	}
	b.audited("the first audit", at, found)
	return nil
}

func (b *bank) job(number int) job {
	return &bankJob{bank: b, rand: rand.New(rand.NewPCG(b.run.options.Seed, uint64(number)))}
}

func (b *bank) beside() job { return &auditor{bank: b, stale: b.run.options.Bank.StaleBy} }

// finish runs a final audit.
func (b *bank) finish(ctx context.Context) *AuditResult {
	ctx, cancel := context.WithTimeout(ctx, b.run.options.OpTimeout)
	defer cancel()
	at, found, err := b.tx.View(ctx, b.accounts, 0)
	if err != nil {
		return &AuditResult{Errors: len(b.accounts)}
	}
	b.audited("the last audit", at, found)
	return &AuditResult{Checked: len(b.accounts)}
}

// audited records a violation for each problem in the accounts that an audit read.
func (b *bank) audited(name string, at uint64, found []Record) {
	for _, p := range b.judge(found) {
		b.run.bad.add(violationBank, "%s, at %d: %s", name, at, p)
	}
}

// judge returns the problems in a snapshot of all accounts.
func (b *bank) judge(found []Record) (problems []string) {
	sum := int64(0)
	for i, r := range found {
		n, err := balanceOf(b.accounts[i], r)
		if err != nil {
			problems = append(problems, err.Error())
		}
		sum += n
	}
	if sum != b.total {
		problems = append(problems, fmt.Sprintf("%d accounts hold %d, not %d", len(b.accounts), sum, b.total))
	}
	return problems
}

// balanceOf parses an account's balance. A missing or overdrawn account is an error.
func balanceOf(account []byte, r Record) (int64, error) {
	if r.Version == 0 {
		return 0, kv.Errorf(kv.Corruption, "%s is missing", account)
	}
	n, err := strconv.ParseInt(string(r.Value), 10, 64)
	if err != nil {
		return 0, kv.Errorf(kv.Corruption, "%s holds %q, which is not an amount", account, r.Value)
	}
	if n < 0 {
		return n, kv.Errorf(kv.Corruption, "%s is overdrawn: it holds %d", account, n)
	}
	return n, nil
}

// bankJob performs the transfers of one worker.
type bankJob struct {
	*bank
	rand *rand.Rand
}

// operate transfers a random amount between two random accounts, without overdrawing the source.
func (j *bankJob) operate(ctx context.Context, s *sample) {
	s.kind = transfer
	from := j.rand.IntN(len(j.accounts))
	to := (from + 1 + j.rand.IntN(len(j.accounts)-1)) % len(j.accounts)
	amount := 1 + j.rand.Int64N(transferMax)
	a, b := j.accounts[from], j.accounts[to]
	if j.unread != nil {
		s.attempts, s.err = j.unread.Transfer(ctx, a, b, amount)
		return
	}
	s.attempts, s.err = j.tx.Update(ctx, func(ctx context.Context, tx Tx) error {
		found, err := tx.GetMany(ctx, a, b)
		if err != nil {
			return err
		}
		x, err := balanceOf(a, found[0])
		if err == nil {
			var y int64
			if y, err = balanceOf(b, found[1]); err == nil {
				moved := min(amount, x)
				tx.Put(a, strconv.AppendInt(nil, x-moved, 10))
				tx.Put(b, strconv.AppendInt(nil, y+moved, 10))
				return nil
			}
		}
		j.run.bad.add(violationBank, "a transfer: %v", err)
		return err
	})
}

// auditor sums all accounts, alternating between current and stale snapshots.
type auditor struct {
	*bank
	stale time.Duration
	turn  bool // the next audit is stale
}

func (a *auditor) operate(ctx context.Context, s *sample) {
	s.kind = audit
	staleBy := time.Duration(0)
	if a.turn && a.stale > 0 {
		s.kind = staleAudit
		staleBy = a.stale
	}
	a.turn = !a.turn
	at, found, err := a.tx.View(ctx, a.accounts, staleBy)
	switch {
	case err != nil:
		s.err = err
	case at < a.since: // the snapshot may predate some accounts
		s.skip = true
	case staleBy > 0:
		a.audited(fmt.Sprintf("an audit %v ago", staleBy), at, found)
	default:
		a.audited("an audit", at, found)
	}
}
