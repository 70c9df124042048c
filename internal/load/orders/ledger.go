package orders

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
)

// Store is a database that runs the workload. It is safe for concurrent use.
type Store interface {
	// Load writes the initial rows, and returns their number.
	Load(ctx context.Context, s Size) (rows int, err error)
	// Execute runs a transaction, and retries conflicts until ctx ends.
	Execute(ctx context.Context, in Input) (Result, error)
	// Dump visits all rows of one snapshot, in any order. A row is valid only during its visit.
	Dump(ctx context.Context, visit func(*Row)) error
}

// Result describes a transaction. Attempts is also set after an error.
type Result struct{ Output, Attempts int }

// ErrUnknownItem reports that a Store has rolled back a new order.
var ErrUnknownItem = errors.New("the order names an unknown item")

// Ledger runs transactions and counts their outcomes, because the consistency conditions still hold
// if a whole transaction is lost or applied twice. It must be the store's only writer.
type Ledger struct {
	Store Store
	Size  Size

	committed, failed [StockLevel + 1]atomic.Int64
}

// Execute runs a transaction. An intended rollback is a success with the output 0.
func (l *Ledger) Execute(ctx context.Context, in Input) (Result, error) {
	r, err := l.Store.Execute(ctx, in)
	switch {
	case err == nil:
		l.committed[in.Kind].Add(1)
	case errors.Is(err, ErrUnknownItem) && in.Lines[len(in.Lines)-1].Item > l.Size.items():
		return Result{Attempts: r.Attempts}, nil
	default:
		l.failed[in.Kind].Add(1)
	}
	return r, err
}

// Resume counts the transactions of earlier runs as committed.
func (l *Ledger) Resume(ctx context.Context) error {
	a := newAudit(l.Size)
	err := l.Store.Dump(ctx, a.visit)
	l.committed[NewOrder].Store(a.added(order))
	l.committed[Payment].Store(a.added(history))
	return err
}

// Check reads all rows, and returns their number and the violated conditions. No call of Execute may
// be in progress. A transaction that failed may or may not have been applied.
func (l *Ledger) Check(ctx context.Context) (rows int, problems []string, err error) {
	a := newAudit(l.Size)
	if err := l.Store.Dump(ctx, func(r *Row) { rows++; a.visit(r) }); err != nil {
		return 0, nil, err
	}
	problems = a.problems()
	for kind, t := range []Table{NewOrder: order, Payment: history} {
		if n, committed, failed := a.added(t), l.committed[kind].Load(), l.failed[kind].Load(); n < committed ||
			n > committed+failed {
			problems = append(problems, fmt.Sprintf("the table %s has %d new rows after %d commits and %d failures", Tables[t].Name, n, committed, failed))
		}
	}
	return rows, problems, nil
}
