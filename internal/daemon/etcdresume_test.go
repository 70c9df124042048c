package daemon

import (
	"context"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestMemberOutlivesItsFlags moves one of two members to https, and then forces it to go on alone.
func TestMemberOutlivesItsFlags(t *testing.T) {
	all := newEtcdMembers(t, 2, "http", "--peer-auto-tls")
	t.Parallel()
	startAll(t, all)
	m, at := all[0], cluster.FreeAddresses(t, 2)
	moved := []string{"https://" + at[0]}
	restart := func(flags ...string) {
		m.Kill()
		m.PeerURL, m.flags = moved[0]+",http://"+at[1], append(m.flags, flags...)
		m.launch(t)
	}
	until(t, "the update", func(ctx context.Context) error {
		_, err := pb.NewClusterClient(m.conn).MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: m.id(t), PeerURLs: moved})
		return err
	})
	restart()
	putAt(t, m.conn, "k")
	if _, err := new(server.AdminDialer).Ask(t.Context(), at[0], &kv.AdminRequest{Status: &kv.StatusQuery{}}); err == nil || !strings.Contains(err.Error(), certs.EncryptedOnly) {
		t.Errorf("plaintext at the https port: %v", err)
	}

	all[1].Kill()
	restart("--force-new-cluster")
	m.AwaitLog(t, "ready listen=")
	list, err := pb.NewClusterClient(dialEtcd(t, m.ClientAddress(), nil)).MemberList(t.Context(), &pb.MemberListRequest{})
	if err != nil || len(list.Members) != 1 || !slices.Equal(list.Members[0].PeerURLs, moved) || countAt(t, m.conn) != 1 {
		t.Errorf("the key is missing, or the members are wrong: %v, %v", list, err)
	}
}
