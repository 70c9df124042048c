package storetest

import (
	"context"

	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/kv"
)

var errNoPolicy = kv.Errorf(kv.TooNew, "this cluster has no users and no quotas, as one of the first release")

// ChangeUser implements store.Policy. It always fails.
func (*Fake) ChangeUser(context.Context, kv.UserChange) (store.User, []kv.NodeID, error) {
	return store.User{}, nil, errNoPolicy
}

// NewToken implements store.Policy. It always fails.
func (*Fake) NewToken(context.Context, string) (string, error) { return "", errNoPolicy }

// Users implements store.Policy. It always fails.
func (*Fake) Users(context.Context) ([]store.User, error) { return nil, errNoPolicy }

// SetQuota implements store.Policy. It always fails.
func (*Fake) SetQuota(context.Context, string, int64) error { return errNoPolicy }

// Quotas implements store.Policy. It always fails.
func (*Fake) Quotas(context.Context) ([]kv.Quota, error) { return nil, errNoPolicy }
