package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// ForceDrop deletes a dropped keyspace whose drop still waits for transactions. Their outcome may be
// lost: see LostWrites. It fails with kv.NotFound if no drop of that name waits, and never affects a
// keyspace that exists.
func (a *Admin) ForceDrop(ctx context.Context, name string) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Force: name}})
	return err
}

// LostWrites returns the next page of the writes that were saved from transactions whose outcome was
// lost with a dropped keyspace. after is the last Seq of the page before, or 0. An empty page is the
// last.
func (a *Admin) LostWrites(ctx context.Context, after uint64) ([]kv.LostWrite, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Transactions: &kv.TransactionsQuery{Partition: kv.SystemPartition, Lost: true, LostAfter: after}})
	if err != nil {
		return nil, err
	}
	return p.Transactions.Lost, nil
}

// DismissLostWrites deletes the saved writes up to and including a Seq. The status reports them until
// then.
func (a *Admin) DismissLostWrites(ctx context.Context, through uint64) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{DismissThrough: through}})
	return err
}
