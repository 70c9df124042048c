package conformance

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// These are the users as which a program can run.
const (
	anonymous     = "an anonymous user without TLS"
	administrator = "admin with a certificate"
	restricted    = "a restricted user with a token"
)

func userOf(seed uint64) string {
	return []string{anonymous, restricted, administrator, restricted, anonymous}[seed%5]
}

// login holds a directory of certificates and a token. Either may be empty.
type login struct{ certs, token string }

// testbed is a cluster that several programs share.
type testbed struct {
	t         testing.TB
	cluster   *cluster.Cluster
	addresses []string // for each node, the address that clients use
	admin     *client.Client
	caOnly    string // the certificate directory of a user with a token
	python    []string
	runs      atomic.Int64
	freezing  sync.Mutex
}

func newTestbed(t *testing.T, secure bool, python []string) *testbed {
	newCluster := cluster.New
	if *onePort {
		newCluster = cluster.NewIsolated
	}
	b := &testbed{t: t, cluster: newCluster(t, 3), python: python}
	for _, n := range b.cluster.Nodes {
		b.addresses = append(b.addresses, cmp.Or(b.cluster.Entrance, n.Address))
	}
	if secure {
		b.cluster.Secure(t)
		b.caOnly = b.cluster.Certs("")
	}
	b.cluster.Audit()
	b.cluster.Restart(t)
	b.admin = b.cluster.Client(t)
	b.cluster.Eventually(t, "the internal keyspaces", func() error {
		l, err := b.admin.GrantLease(t.Context(), time.Hour)
		if err == nil {
			_, err = b.admin.Put(t.Context(), []byte("ready"), nil, client.WithLease(l), client.KeepTTL())
		}
		return err
	})
	return b
}

// attemptsMax is the number of inconclusive runs of a seed that make a finding.
const attemptsMax = 4

// runSeed returns the last run of a seed, and its finding or nil.
func (b *testbed) runSeed(seed uint64) (*program, *finding) {
	for attempt := 1; ; attempt++ {
		p := &program{testbed: b, seed: seed, name: fmt.Sprint("p", b.runs.Add(1)), covered: map[string]int{}, log: []string{"     connect"}}
		p.ctx, p.cancel = context.WithTimeout(b.t.Context(), programTimeout)
		found := p.run()
		if found == nil || !found.inconclusive || attempt == attemptsMax {
			return p, found
		}
		b.t.Logf("seed %d starts again: %s\n%s", seed, found.text, p.log[len(p.log)-1])
	}
}

// giveUpAfter is the deadline of a call whose response is to be lost. It is shorter than an election
// timeout. No result depends on whether the request is sent within it.
const giveUpAfter = 50 * time.Millisecond

// freeze suspends all nodes until thaw is called. A request that is sent meanwhile gets no response,
// and reaches its node afterwards.
func (b *testbed) freeze() (thaw func()) {
	signal := func(s syscall.Signal) {
		for _, n := range b.cluster.Nodes {
			if n.Running() {
				_ = syscall.Kill(n.PID(), s) // the cluster reports a node that has ended
			}
		}
	}
	b.freezing.Lock()
	signal(syscall.SIGSTOP)
	return func() {
		signal(syscall.SIGCONT)
		b.freezing.Unlock()
	}
}

// connect creates the program's user and its drivers.
func (p *program) connect() {
	if p.login.certs = p.cluster.ClientCerts; userOf(p.seed) == restricted {
		p.must(p.admin.Admin().AddUser(p.ctx, p.name))
		token, err := p.admin.Admin().NewToken(p.ctx, p.name)
		p.must(err)
		p.login = login{p.caOnly, token}
		p.grant(client.VerbWrite, client.KeyspaceDefault, p.name+"/")
		for _, kind := range []string{"locks/", "elections/", "groups/"} {
			p.grant(client.VerbWrite, kv.KeyspaceLeases, kind+p.name+"/")
		}
	}
	p.drivers = map[string]driver{}
	p.drivers[viaHTTP], p.drivers[viaGRPC] = newAPIDrivers(p)
	p.drivers[viaAdmin] = newGoDriver(p, login{certs: p.cluster.ClientCerts})
	p.drivers[viaGo] = newGoDriver(p, p.login)
	p.drivers[viaCLI] = newCLIDriver(p)
	for _, via := range p.python {
		p.drivers[via] = newPythonDriver(p, via)
	}
}

// grant gives a restricted user a grant, and repeats that until all nodes have confirmed it.
func (p *program) grant(verb kv.Verb, keyspace, prefix string) {
	if p.login.token == "" {
		return
	}
	change := kv.UserChange{Action: kv.UserGrant, Name: p.name, Verb: verb, Keyspace: keyspace}
	if prefix != "" {
		change.Prefix = []byte(prefix)
	}
	p.await("the delivery of a grant", func() bool {
		_, behind, err := p.admin.Admin().ChangeUser(p.ctx, change)
		p.must(err)
		return len(behind) == 0
	})
}

func (p *program) disconnect() {
	p.cancel()
	for _, d := range p.drivers {
		d.close()
	}
	for _, s := range p.spaces {
		if s != nil {
			_ = p.admin.Admin().DropKeyspace(p.t.Context(), s.name) // at worst, it ends with the cluster
		}
	}
}
