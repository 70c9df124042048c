package httpapi

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// waitForLock starts to wait for a lock, and returns once the lease is in its queue.
func (s caller) waitForLock(name, lease string) func() reply {
	s.Helper()
	wait := s.later("POST", "_locks/"+name+"?lease="+lease, "")
	folder, err := certs.OpenClient(s.cluster.ClientCerts)
	s.ok(err)
	r := router.New(router.Config{Seeds: []string{s.nodes[0].Address}, Certs: folder.ClientDialer(func(error) {})})
	defer r.Close()
	id, _ := strconv.ParseUint(lease, 10, 64) // the node has formatted it
	s.cluster.Eventually(s, "the wait for "+name, func() error {
		ks, err := r.Keyspace(s.ctx, kv.KeyspaceLeases)
		if err != nil {
			return err
		}
		key := ks.FullKey(fmt.Appendf(nil, "locks/%s/%016x", name, id))
		if a, err := r.Revisioned(s.ctx, ks, &kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: key}}}); err != nil || len(a.Revisioned.Result.Rows) == 0 {
			return fmt.Errorf("the lease is not queued (%v)", err)
		}
		return nil
	})
	return wait
}

func leases(s caller) {
	id := s.lease()
	s.must("PUT", "shop/keys/leased?lease="+id, "1")
	s.equal(s.must("POST", "_leases/"+id+"/renew", "").get("ttl"), "600s")
	s.equal(s.must("GET", "_leases/"+id, "").get("id"), id)
	s.equal(slices.Contains(s.must("GET", "_leases", "").each("leases", "id"), any(id)), true)
	s.equal(s.must("GET", "shop/keys/leased", "").text, 1)
	s.must("DELETE", "_leases/"+id, "")
	s.must("DELETE", "_leases/"+id, "")
	s.gone("leased")
	s.fails("404 no_lease", "POST", "_leases/"+id+"/renew", "")
	s.fails("404 no_lease", "PUT", "shop/keys/leased?lease="+id, "1")
	s.fails("404 no_lease", "POST", "_locks/leased?lease="+id, "")

	short := s.must("POST", "_leases", `{"ttl":"2s"}`).get("id") // no node renews it
	s.cluster.Eventually(s, "the end of the lease", func() error { return s.send("GET", "_leases/"+short, "").is(404) })
}

func locks(s caller) {
	a, b, c := s.lease(), s.lease(), s.lease()
	lock := func(lease, more string) reply { return s.must("POST", "_locks/job?lease="+lease+more, "") }
	fenced := func(token, owner string) string {
		return `{"fences":[{"key":"fence","token":"` + token + `"` + owner + `}],"writes":[{"key":"guarded","value":"` + token + `"}]}`
	}
	first := lock(a, "").get("token")
	s.equal(lock(a, "&wait=0s").get("token"), first)
	if _, err := s.admin.Group("job").TryLock(s.ctx, time.Minute); !errors.Is(err, client.ErrLocked) {
		s.Fatalf("the Go client tried the same lock: %v", err)
	}
	s.equal(lock(c, "&wait=10ms").get("acquired"), false)          // c leaves the queue,
	s.equal(lock(b, "&wait=0s&keep_place").get("acquired"), false) // and b stays
	waiting := s.waitForLock("job", c)
	s.must("POST", "shop/commit", fenced(first, `,"lock":"job"`))

	s.must("DELETE", "_locks/job?lease="+a+"&token="+first, "")
	s.fails("404 no_lease", "POST", "shop/commit", fenced(first, `,"lock":"job"`))
	s.equal(s.must("GET", "_locks/job", "").get("lease"), b)
	second := lock(b, "").get("token")
	s.must("POST", "shop/commit", fenced(second, ""))
	s.fails("409 fenced", "POST", "shop/commit", fenced(first, ""))
	s.equal(s.must("GET", "shop/keys/guarded", "").text, second)

	s.must("DELETE", "_locks/job?lease="+b, "")
	s.equal(waiting().get("acquired"), true)
	s.must("DELETE", "_leases/"+c, "")
	third := lock(a, "&wait=0s").get("token")
	s.must("DELETE", "_locks/job?lease="+a+"&token="+first, "") // a late duplicate
	s.equal(s.must("GET", "_locks/job", "").get("token"), third)
}

func holders(s caller) {
	queue := func() string { return "_locks/described?wait=0s&keep_place&lease=" + s.lease() }
	s.must("POST", queue(), "", "Kvd-Process", `{"user":"u","host":"h","pid":7}`)
	s.must("POST", queue(), "")
	s.fails("400 invalid", "POST", queue(), "", "Kvd-Process", "u@h")
	got := s.cluster.MustCLI(s, "holders", "described", "-o", "csv")
	if !strings.Contains(got, "described,0,holds,u,h,7,,") || !strings.Contains(got, "described,1,waits,admin,127.0.0.1,,,") || strings.Count(got, "\n") != 3 {
		s.Errorf("kvcli holders prints %s", got)
	}
}

func groups(s caller) {
	a, b := s.lease(), s.lease()
	members, _ := s.stream("GET", "_groups/g/watch/members", "")
	leader, _ := s.stream("GET", "_groups/g/watch/leader", "")
	s.equal(members().get("members")+leader().get("leader"), "[]<nil>")
	s.fails("404 no_lease", "POST", "_groups/g/candidates/a?lease="+a, "")
	epoch := s.must("POST", "_groups/g/members/a?data=old&lease="+a, "").get("epoch")
	s.equal(members().each("members", "data"), "[old]")
	token := s.must("POST", "_groups/g/candidates/a?lease="+a, "").get("token")
	s.equal(leader().get("leader.epoch"), token)
	s.equal(s.must("PUT", "_groups/g/members/a", `{"data":"new","lease":"`+a+`"}`).get("epoch"), epoch)
	s.equal(leader().get("leader.data"), "new")
	s.must("POST", "shop/commit", `{"fences":[{"key":"g","token":"`+token+`","leader_of":"g"}]}`)

	s.must("POST", "_groups/g/members/b?lease="+b, "")
	s.equal(s.must("POST", "_groups/g/candidates/b?wait=0s&keep_place&lease="+b, "").get("acquired"), false)
	s.must("DELETE", "_groups/g/candidates/a?lease="+a, "")
	s.equal(s.must("GET", "_groups/g/leader", "").get("leader.name"), "b")
	inGo, err := s.admin.Group("g").Leader(s.ctx)
	s.ok(err)
	s.equal(inGo.Name, "b")

	// A new process takes over the name. Late calls of the old one must not end it.
	successor := s.must("POST", "_groups/g/members/a?data=next&lease="+s.lease(), "")
	s.fails("404 no_lease", "POST", "_groups/g/members/a?lease="+a, "")
	s.fails("404 no_lease", "PUT", "_groups/g/members/a?lease="+b, "")
	s.equal(s.must("GET", "_groups/g/members", "").get("members.0"), successor.json)
}
