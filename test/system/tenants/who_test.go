package tenants

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// Each API is used at every node, so that two of three requests are forwarded.
func TestEveryAPINamesItsUser(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, "--slow-request", "1us")
	for _, api := range apis {
		user, keyspace := "via-"+api, keyspaceOf(api)
		w.addUser(user)
		for node := range w.cluster.Nodes {
			key := fmt.Sprint(user, "/", node)
			w.must(w.connect(api, user, node)(t.Context(), key))
			w.eventually("the slow request "+key, func() error {
				listed := w.cli("slow")
				for line := range strings.Lines(listed) {
					if strings.Contains(line, key) && strings.Contains(line, `"result":"ok","client":"`+user+`"`) {
						return nil
					}
				}
				return fmt.Errorf("it is not in %.1000s", listed)
			})
			w.awaitRecord(key, func(r cluster.AuditRecord) bool {
				return r.User == user && r.Result == "ok" && r.Has(keyspace, key) && (r.Timestamp != 0) != (r.Revision != 0) && strings.HasPrefix(r.From, "127.0.0.1:")
			})
		}
		w.eventually("the usage of "+user, func() error {
			u := w.usage(user, keyspace)
			if u.Requests-u.Errors != 3 || u.WrittenBytes < 3*int64(len(secret)) || u.Connections+w.usage(user, "").Connections < 3 {
				return fmt.Errorf("it is %+v", u)
			}
			return nil
		})
		if u := w.usage("(node)", keyspace); u.Requests > 0 {
			t.Errorf("forwarded requests were counted again: %+v", u)
		}
		w.must(w.admin.Admin().Revoke(t.Context(), user, client.Grant{Verb: client.VerbWrite, Keyspace: keyspace}))
		w.refused(w.connect(api, user, 0)(t.Context(), user+"/denied"), "enied")
		w.awaitRecord(user+"/denied", func(r cluster.AuditRecord) bool { return r.User == user && r.Result == "denied" })
	}

	// A program that borrows a node's certificate is a client like any other.
	w.cli("--certs", w.cluster.Nodes[0].Certs, "put", "borrowed", secret)
	w.awaitRecord("borrowed", func(r cluster.AuditRecord) bool { return r.User == "(node)" })
	token := strings.TrimSpace(w.cli("user", "token", "via-go"))
	w.awaitRecord("add-token", func(r cluster.AuditRecord) bool { return r.User == kv.UserAdmin && r.Op == "admin" })
	w.cluster.CLI(t, "--certs", w.cluster.Certs(""), "--token", token+"x", "get", "k")
	w.awaitRecord("the token is wrong", func(r cluster.AuditRecord) bool { return r.User == "" && r.Result == "denied" })
	for _, hidden := range []string{secret, token} {
		if all := w.cluster.AuditRecords(t, hidden); len(all) > 0 {
			t.Errorf("%q is in %+v", hidden, all)
		}
	}
}

// The record of an etcd permission says which keys it opens, as that of a grant does.
func TestEtcdPermissionIsAudited(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	auth := pb.NewAuthClient(w.grpc("admin", w.etcd[0]))
	permission := &authpb.Permission{PermType: authpb.WRITE, Key: []byte("p/"), RangeEnd: []byte("p0")}
	w.must(errOf(auth.RoleAdd(t.Context(), &pb.AuthRoleAddRequest{Name: "app"})))
	w.must(errOf(auth.RoleGrantPermission(t.Context(), &pb.AuthRoleGrantPermissionRequest{Name: "app", Perm: permission})))
	w.awaitRecord("RoleGrantPermission", func(r cluster.AuditRecord) bool {
		return strings.HasSuffix(r.Detail, `role="app" key="p/" end="p0" access=write`)
	})
}

func TestAdminEndsAHold(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	w.addUser("reports")
	c := w.client("reports")
	var open []*client.Snapshot
	for range 2 {
		w.must(errOf(c.Put(t.Context(), []byte("k"), nil)))
		s, err := c.Snapshot(t.Context())
		w.must(err)
		defer s.Close()
		w.must(errOf(s.Get(t.Context(), []byte("k"))))
		open = append(open, s)
	}
	awaitHold := func(at client.Timestamp, by string) {
		w.eventually(fmt.Sprint("a hold at ", at), func() error {
			var status struct {
				Held string
				By   string `json:"held_by"`
			}
			w.must(json.Unmarshal([]byte(w.cli("status")), &status))
			if status.By != by || at != 0 && !strings.HasPrefix(status.Held, fmt.Sprint(uint64(at))) {
				return fmt.Errorf("the status is %+v", status)
			}
			return nil
		})
	}
	for _, s := range open {
		awaitHold(s.Timestamp(), "reports")
		w.refused(c.Admin().EndHold(t.Context(), s.Timestamp()), "admin")
		w.refused(w.admin.Admin().EndHold(t.Context(), s.Timestamp()+1), "not the oldest")
		w.cli("end-hold", s.Timestamp().String())
	}
	awaitHold(0, "")
}
