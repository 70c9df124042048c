package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// ForceDrop deletes a dropped keyspace without waiting for its remaining transactions. Their
// outcomes may be lost (see LostWrites). It fails with kv.NotFound if no drop with that name is
// pending, and never affects an existing keyspace.
func (a *Admin) ForceDrop(ctx context.Context, name string) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Force: name}})
	return err
}

// LostWrites returns a page of the writes that were saved from transactions whose outcome was lost
// with a dropped keyspace. after is the last Seq of the previous page, or 0 for the first page. An
// empty page marks the end.
func (a *Admin) LostWrites(ctx context.Context, after uint64) ([]kv.LostWrite, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Transactions: &kv.TransactionsQuery{
		Partition: kv.SystemPartition,
		Lost:      true,
		LostAfter: after,
	}})
	if err != nil {
		return nil, err
	}
	return p.Transactions.Lost, nil
}

// DismissLostWrites deletes the saved writes up to and including the given Seq. The cluster status
// reports saved writes until they are dismissed.
func (a *Admin) DismissLostWrites(ctx context.Context, through uint64) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{DismissThrough: through}})
	return err
}
