package api

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// delegate lists the stateless calls of the Go client. client/delegate*.go implements and documents
// them.
type delegate interface {
	Resume(tx *client.Tx, at client.Timestamp, age kv.Age, lost int)
	Losses(*client.Tx) (age kv.Age, lost int)
	ClaimReads(ctx context.Context, tx *client.Tx, readAt client.Timestamp) bool
	NewAge(client.Priority) kv.Age
	GetForUpdate(ctx context.Context, s *client.Snapshot, key []byte, age kv.Age, lost int) (client.Pair, error)
	TxKeyspace(ctx context.Context, tx *client.Tx, name string) (kv.Keyspace, error)
	SnapshotKeyspaces(context.Context, *client.Snapshot) ([]kv.Keyspace, error)
	CheckKey(key []byte) error
	CheckOptions(...client.WriteOption) error
	NoteKey(tx *client.Tx, key []byte) error
	NoteRange(*client.Tx, client.Range)
	ValidateReads(context.Context, *client.Tx) error
	RenewIn(tx *client.Tx, key []byte, ttl time.Duration)
	DeleteBatch(context.Context, *client.Tx, client.Range) (router.Deletion, error)
	DeletedBatch(context.Context, *client.Client, client.Range, client.Timestamp) (router.Deletion, error)
	IsCommitToken(string) bool
	CommitOf(ctx context.Context, token string) (client.Timestamp, error)

	Lease(client.LeaseID) *client.Lease
	NewLease(ctx context.Context, ttl time.Duration) (client.LeaseInfo, error)
	RenewLease(context.Context, client.LeaseID) (client.LeaseInfo, error)
	LookUpLease(context.Context, client.LeaseID) (client.LeaseInfo, error)

	Join(context.Context, *client.Group, client.Member, client.LeaseID) (epoch uint64, _ error)
	UpdateMember(context.Context, *client.Group, client.Member, client.LeaseID) (epoch uint64, _ error)
	Holder(ctx context.Context, g *client.Group, leader bool) (token uint64, _ client.LeaseID, _ error)
	Acquire(ctx, waiting context.Context, c kv.Contender, about string, stay bool) (token uint64, _ error)
	Owns(ctx context.Context, c kv.Contender, token uint64) (bool, error)
	Release(ctx context.Context, c kv.Contender, token uint64) error
}
