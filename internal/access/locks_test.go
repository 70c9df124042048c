package access

import (
	"reflect"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// clusterAt is a cluster at a version, whose only instance is 7.
type clusterAt kv.Version

func (c clusterAt) OldestVersion() kv.Version { return kv.Version(c) }
func (clusterAt) IsInstance(id uint64) bool   { return id == 7 }

// protectedPolicy protects keyspace 2, whose root has the given password. Keyspace 3 is open.
func protectedPolicy(t *testing.T, password string) *kv.Policy {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	auth := kv.EtcdAuth{Enabled: true, Users: []kv.EtcdUser{{Name: kv.EtcdRoot, PasswordHash: hash, Roles: []string{kv.EtcdRoot}}}}
	return &kv.Policy{
		Keyspaces: []kv.Keyspace{{ID: 2, Name: "etcd", Scheme: kv.SchemeRevisioned}, {ID: 3, Name: "open", Scheme: kv.SchemeRevisioned}},
		Etcd:      []kv.KeyspaceEtcdAuth{{Keyspace: 2, TokenKey: kv.EtcdTokenKey{byte(len(password))}, Auth: auth}},
	}
}

func kindOfRefusal(err *kv.Error) kv.Kind {
	if err == nil {
		return 0
	}
	return err.Kind
}

func TestWhoOpensAProtectedKeyspace(t *testing.T) {
	policy, listLeases := protectedPolicy(t, "secret"), &kv.Request{Revisioned: &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}}}
	for name, x := range map[string]struct {
		peer    certs.Peer
		proof   proof.Proof
		earlier bool
		want    kv.Kind
	}{
		"nobody":                 {want: kv.Denied},
		"an earlier version":     {earlier: true},
		"root":                   {proof: proof.Proof{Passwords: []string{"other", "secret"}}},
		"a wrong password":       {proof: proof.Proof{Passwords: []string{"other"}}, want: kv.Denied},
		"the importer":           {proof: proof.Proof{TokenKeys: []kv.EtcdTokenKey{policy.Etcd[0].TokenKey}}},
		"a wrong key":            {proof: proof.Proof{TokenKeys: []kv.EtcdTokenKey{{}, {1}}}, want: kv.Denied},
		"a node":                 {proof: proof.Proof{Instance: 7}},
		"a node without a link":  {proof: proof.Proof{Instance: 8}, want: kv.Unavailable},
		"a verified certificate": {peer: certs.Peer{Encrypted: true, Node: true}},
		"any certificate":        {peer: certs.Peer{Encrypted: true, Node: true, Unverified: true}, want: kv.Denied},
	} {
		g := NewGuard(true)
		if g.Cluster = clusterAt(kv.VersionSafeDefaults); x.earlier {
			g.Cluster = clusterAt(kv.VersionSafeDefaults - 1)
		}
		c := g.Caller(x.peer, "", "").Proving(t.Context(), x.proof)
		if err := c.Rights().Request(listLeases, 2); x.want != 0 && kindOfRefusal(err) != kv.Unavailable {
			t.Errorf("%s, before the first policy: %v", name, err)
		}
		shown, err := c.ReviewPolicy(policy, false)
		if whole := reflect.DeepEqual(shown, policy); whole != (x.want == 0) || (err != nil) != (x.want == kv.Unavailable) {
			t.Errorf("%s gets the policy %+v, %v", name, shown, err)
		}
		g.SetPolicy(policy)
		if err := c.Rights().Request(listLeases, 2); kindOfRefusal(err) != x.want {
			t.Errorf("%s: got %v, want the kind %v", name, err, x.want)
		}
		if err := c.Rights().Request(listLeases, 3); err != nil {
			t.Errorf("%s, in another keyspace: %v", name, err)
		}
	}
}

func TestWaitingReadEndsWithThePassword(t *testing.T) {
	g := NewGuard(true)
	g.Cluster = clusterAt(kv.VersionSafeDefaults)
	g.SetPolicy(&kv.Policy{})
	c := g.Caller(certs.Peer{}, "", "").Proving(t.Context(), proof.Proof{Passwords: []string{"old"}})
	p := Permit{Rights: c.Rights(), Request: &kv.Request{Revisioned: &kv.RevisionedRequest{Changes: &kv.Changes{Keys: kv.Keys{Key: kv.MakeKey(2, []byte("k"))}}}}}
	for _, x := range []struct {
		password string
		want     kv.Kind
	}{{"old", 0}, {"newer", kv.Denied}} {
		g.SetPolicy(protectedPolicy(t, x.password))
		if a, err := c.Rights().Review(p, &kv.Response{}, nil); kindOfRefusal(err) != x.want || (a == nil) != (err != nil) {
			t.Errorf("with the password %q: %v, %v", x.password, a, err)
		}
	}
}

func TestADropRevealsNothing(t *testing.T) {
	open, dropped := kv.KeyspaceID(3).For(kv.SchemeRevisioned), kv.KeyspaceID(2).For(kv.SchemeRevisioned)
	g := NewGuard(true)
	g.Cluster = clusterAt(kv.VersionSafeDefaults)
	g.SetPolicy(&kv.Policy{Keyspaces: []kv.Keyspace{{ID: open, Name: "open", Scheme: kv.SchemeRevisioned}}})
	about := func(id kv.KeyspaceID, name string) *kv.AdminResponse {
		key := kv.MakeKey(id, []byte("k"))
		return &kv.AdminResponse{
			Node: &kv.NodeStatus{
				Hot:     []kv.HotKey{{Key: key}},
				Slow:    []kv.SlowRequest{{Key: key, Client: "etcd:ann"}},
				Clients: []kv.ClientUsage{{User: "etcd:ann", Keyspace: name}},
			},
			Events: &kv.EventsAnswer{Events: []kv.Event{{Text: `in keyspace "` + name + `", etcd user "ann" is added`}}},
		}
	}
	hidden := &kv.AdminResponse{
		Node: &kv.NodeStatus{
			Hot:     []kv.HotKey{},
			Slow:    []kv.SlowRequest{{Client: "etcd:(hidden)"}},
			Clients: []kv.ClientUsage{{User: "etcd:(hidden)", Keyspace: "etcd"}},
		},
		Events: &kv.EventsAnswer{Events: []kv.Event{{Text: `in keyspace "etcd", etcd user (hidden) is added`}}},
	}
	for name, x := range map[string]struct {
		proof   proof.Proof
		want    *kv.AdminResponse
		samples kv.Kind
	}{
		"nobody":                {proof.Proof{}, hidden, kv.Denied},
		"a node without a link": {proof.Proof{Instance: 8}, hidden, kv.Unavailable},
		"a node":                {proof.Proof{Instance: 7}, about(dropped, "etcd"), 0},
	} {
		c := g.Caller(certs.Peer{}, "", "").Proving(t.Context(), x.proof)
		if got := c.ReviewAdmin(about(dropped, "etcd")); !reflect.DeepEqual(got, x.want) {
			t.Errorf("%s sees %+v and %+v of the dropped keyspace", name, got.Node, got.Events)
		}
		if got := c.ReviewAdmin(about(open, "open")); !reflect.DeepEqual(got, about(open, "open")) {
			t.Errorf("%s sees %+v and %+v of the open keyspace", name, got.Node, got.Events)
		}
		if err := c.ConsoleMethod("kvd.console.v1.Console/Samples"); kindOfRefusal(err) != x.samples {
			t.Errorf("%s asks for samples: %v", name, err)
		}
	}
}
