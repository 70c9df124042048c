package load

import (
	"context"
	"errors"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/orders"
	"github.com/kvd-db/kvd/kv"
)

// orderEntry runs the workload of package orders.
type orderEntry struct {
	plain
	run    *run
	store  orders.KV
	ledger *orders.Ledger
}

func orderStoreOf(t Target) (orders.KV, error) {
	if n, ok := as[Native](t); ok && n.Client() != nil {
		return orders.KV{Client: n.Client()}, nil
	}
	return orders.KV{}, kv.Errorf(kv.Invalid, "%s needs a kvd cluster: choose another workload", workloadOrders)
}

func claimOrders(ctx context.Context, t Target) error {
	store, err := orderStoreOf(t)
	if err != nil {
		return err
	}
	key, err := store.Foreign(ctx)
	if key != nil {
		return errForeign(key, "whose value was not written by a benchmark")
	}
	return err
}

func newOrderEntry(r *run) (*orderEntry, error) {
	store, err := orderStoreOf(r.target)
	return &orderEntry{
		run: r, store: store, ledger: &orders.Ledger{Store: store, Size: orders.Size(r.options.Orders)},
	}, err
}

func (w *orderEntry) distribution() string { return "nurand" }

func (w *orderEntry) load(ctx context.Context) (*LoadResult, error) {
	began := time.Now()
	rows, err := w.store.Load(ctx, w.ledger.Size)
	seconds := time.Since(began).Seconds()
	return &LoadResult{Records: rows, Seconds: seconds, RecordsPerSecond: float64(rows) / seconds}, err
}

func (w *orderEntry) begin(ctx context.Context) error {
	if o := w.run.options; o.Workers < o.Orders.Warehouses {
		w.run.warn("only %d of the %d warehouses took orders, because each worker serves one", o.Workers, o.Orders.Warehouses)
	}
	if !w.run.options.SkipLoad {
		return nil
	}
	switch ok, err := w.store.Loaded(ctx, w.ledger.Size); {
	case err != nil:
		return err
	case !ok:
		return kv.Errorf(kv.Invalid, "the existing rows do not match this run: use the --warehouses and --scale that loaded them, or omit --skip-load")
	}
	return w.ledger.Resume(ctx)
}

func (w *orderEntry) job(number int) job {
	return orderJob{w, w.ledger.Size.Terminal(w.run.options.Seed, number)}
}

// finish checks the consistency conditions. It reads all rows, so OpTimeout does not apply.
func (w *orderEntry) finish(ctx context.Context) *AuditResult {
	rows, problems, err := w.ledger.Check(ctx)
	if err != nil {
		w.noteCorruption(err)
		w.run.warn("the consistency conditions were not checked: %v", err)
		return nil
	}
	for _, p := range problems {
		w.run.bad.add(workloadOrders, "%s", p)
	}
	return &AuditResult{Checked: rows}
}

// noteCorruption records a violation if err reports a missing or malformed row.
func (w *orderEntry) noteCorruption(err error) {
	if kv.KindOf(err) == kv.Corruption || errors.Is(err, orders.ErrUnknownItem) {
		w.run.bad.add(workloadOrders, "%v", err)
	}
}

type orderJob struct {
	*orderEntry
	terminal *orders.Terminal
}

func (j orderJob) operate(ctx context.Context, s *sample) {
	in := j.terminal.Next()
	r, err := j.ledger.Execute(ctx, in)
	s.kind = firstOrderKind + kind(in.Kind)
	s.attempts = Attempts{Made: r.Attempts, Aborted: max(0, r.Attempts-1)}
	s.err = err
	if errors.Is(err, client.ErrConflict) {
		s.attempts.Aborted = r.Attempts
	}
	j.noteCorruption(err)
}
