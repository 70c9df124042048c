package tenants

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// Callers give up on slow disks while the leaders move. No write that took effect may be recorded only
// as a failure.
func TestAbandonedWritesAreAudited(t *testing.T) {
	cluster.NeedStrace(t)
	t.Parallel()
	w := newWorld(t, 3)
	w.addUser("hasty")
	senders := map[string]put{}
	for _, api := range apis {
		for node := range w.cluster.Nodes {
			name := fmt.Sprint("hasty/", api, node, "/")
			senders[name] = w.connect(api, "hasty", node)
			w.must(senders[name](t.Context(), name))
		}
	}
	var stops []func()
	for _, n := range w.cluster.Nodes {
		stops = append(stops, n.DelaySyncs(t, 100*time.Millisecond))
	}
	running, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	for name, send := range senders {
		group.Go(func() {
			for i := 0; running.Err() == nil; i++ {
				ctx, cancel := context.WithTimeout(running, time.Duration(20+i%8*30)*time.Millisecond)
				_ = send(ctx, fmt.Sprint(name, i)) // the store and the log are compared below
				<-ctx.Done()
				cancel()
			}
		})
	}
	all, err := w.cluster.Partitions(t)
	w.must(err)
	for _, p := range all {
		others := slices.DeleteFunc(slices.Clone(w.cluster.Nodes), func(n *cluster.Node) bool { return n.ID == p.Leader })
		w.cluster.MoveLeader(t, fmt.Sprint(p.ID), others[0])
	}
	stop()
	group.Wait()
	for _, stop := range stops {
		stop()
	}
	w.eventually("each stored key has a record", w.compareWithAudit)
	if len(w.cluster.AuditRecords(t, `"result":"unknown"`)) == 0 {
		t.Error("no write was abandoned")
	}
}

func (w world) compareWithAudit() error {
	results := map[string][]string{}
	for _, r := range w.cluster.AuditRecords(w, `"user":"hasty"`) {
		for _, k := range r.Keys {
			results[k.Key] = append(results[k.Key], r.Result)
		}
	}
	var stored []string
	for p, err := range w.admin.Scan(w.Context(), client.Prefix([]byte("hasty/"))) {
		w.must(err)
		stored = append(stored, string(p.Key))
	}
	listed, err := pb.NewKVClient(w.grpc("admin", w.etcd[0])).Range(w.Context(), &pb.RangeRequest{Key: []byte("hasty/"), RangeEnd: []byte("hasty0")})
	w.must(err)
	for _, p := range listed.Kvs {
		stored = append(stored, string(p.Key))
	}
	for _, key := range stored {
		if !slices.Contains(results[key], "ok") && !slices.Contains(results[key], "unknown") {
			return fmt.Errorf("%s exists, but its results are %q", key, results[key])
		}
	}
	return nil
}

// Neither a changed password (Xen Orchestra 5219) nor a secret that was typed as a name (NZBGet 496)
// reaches the audit log.
func TestSecretsAreNotAudited(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "--audit-reads")
	ctx, auth := t.Context(), pb.NewAuthClient(w.grpc("admin", w.etcd[0]))
	token := strings.TrimSpace(w.cli("user", "token", "admin"))
	w.cluster.CLI(t, "--certs", w.cluster.Certs(""), "--user", token, "--token", "admin", "get", "k")
	w.cluster.CLI(t, "user", "revoke", "admin", "token", token)
	w.must(errOf(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: secret + "1"})))
	w.must(errOf(auth.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "root", Password: secret})))
	w.must(errOf(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})))
	w.must(errOf(auth.AuthEnable(ctx, &pb.AuthEnableRequest{})))
	session, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: secret})
	w.must(err)
	w.refused(errOf(auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: secret, Password: "root"})), "authentication failed")
	w.refused(errOf(auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: secret + "2"})), "authentication failed")
	w.awaitRecord("failed for user root", func(r cluster.AuditRecord) bool { return r.Result == "denied" })
	w.awaitRecord("UserChangePassword", func(r cluster.AuditRecord) bool { return r.Result == "ok" })
	for _, hidden := range []string{secret, token, session.Token, "$2a$"} {
		if all := w.cluster.AuditRecords(t, hidden); len(all) > 0 {
			t.Errorf("%q is in %+v", hidden, all)
		}
	}
}
