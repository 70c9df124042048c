package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// ListKeyspaces implements apipb.KeyspacesServer.
func (h handlers) ListKeyspaces(
	ctx context.Context, _ *apipb.ListKeyspacesRequest,
) (*apipb.ListKeyspacesResponse, error) {
	all, err := h.client.Admin().Keyspaces(ctx)
	slices.SortFunc(all, func(a, b kv.Keyspace) int { return cmp.Compare(a.Name, b.Name) })
	a := &apipb.ListKeyspacesResponse{}
	for _, ks := range all {
		m := &apipb.KeyspaceInfo{Name: ks.Name, Id: uint32(ks.ID), Scheme: ks.Scheme.String()}
		if ks.Scheme == kv.SchemeHash {
			m.Buckets = uint32(ks.Partitions)
		}
		if ks.Retention != 0 {
			m.Retention = durationpb.New(ks.Retention)
		}
		a.Keyspaces = append(a.Keyspaces, m)
	}
	return a, err
}

// CreateKeyspace implements apipb.KeyspacesServer.
func (h handlers) CreateKeyspace(
	ctx context.Context, m *apipb.CreateKeyspaceRequest,
) (*apipb.CreateKeyspaceResponse, error) {
	if strings.HasPrefix(m.Name, "_") { // the authorizer lets every user create an internal keyspace
		return nil, invalid("the name %.128q is reserved: start it with a letter or a digit", m.Name)
	}
	if m.Retention != nil && m.Retention.AsDuration() == 0 {
		return nil, invalid("the retention is 0: give at least %v, or leave it out", kv.RetentionMin)
	}
	scheme, err := schemeOf(m)
	if err != nil {
		return nil, err
	}
	err = h.client.Admin().CreateKeyspace(ctx, m.Name, scheme, client.WithRetention(m.Retention.AsDuration()))
	h.audit.Audit(ctx, callOf(ctx).caller.Rights().User(), "CreateKeyspace",
		fmt.Sprintf("name=%.128q", m.Name), kv.AsError(err))
	return &apipb.CreateKeyspaceResponse{}, err
}

func schemeOf(m *apipb.CreateKeyspaceRequest) (client.Scheme, error) {
	switch scheme := cmp.Or(m.GetScheme(), "range"); {
	case scheme == "range" && m.Buckets == 0:
		keys := make([][]byte, len(m.SplitAt))
		for i, b := range m.SplitAt {
			keys[i] = b.Key
		}
		return client.ByRange(keys...), nil
	case scheme == "hash" && m.Buckets > 0 && len(m.SplitAt) == 0:
		return client.ByHash(int(m.Buckets)), nil
	case scheme == "revisioned" && m.Buckets == 0 && len(m.SplitAt) == 0 && m.Retention == nil:
		return client.Revisioned(), nil
	}
	return client.Scheme{}, invalid(`the scheme must be "range" with optional split_at, "hash" with buckets, or "revisioned" without other settings`)
}
