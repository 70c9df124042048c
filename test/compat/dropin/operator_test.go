package dropin

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// operator follows a runbook with etcdctl and etcdutl, and records the outcomes.
type operator struct {
	t        *testing.T
	program  string
	flags    []string          // for every member
	ctlFlags []string          // for every run of etcdctl
	aliases  map[string]string // names for the addresses, which differ between runs
	writes   int
	outcomes []string
}

// compare follows a runbook on etcd and on kvd, and compares the outcomes.
func compare(t *testing.T, runbook func(*operator)) {
	var want []string
	onBoth(t, func(t *testing.T, program string) {
		o := &operator{t: t, program: program, aliases: map[string]string{}}
		switch runbook(o); {
		case len(o.outcomes) == 0:
			t.Fatal("the runbook has no outcome")
		case want == nil:
			want = o.outcomes
		case !slices.Equal(o.outcomes, want):
			t.Errorf("kvd:\n%s\n\netcd:\n%s", strings.Join(o.outcomes, "\n"), strings.Join(want, "\n"))
		}
	})
}

func tool(name string) string { return filepath.Join(os.Getenv(programsVariable), name) }

func (o *operator) record(what string, outcome any) {
	text := fmt.Sprintf("%s: %+v", what, outcome)
	for address, alias := range o.aliases {
		text = strings.ReplaceAll(text, address, alias)
	}
	o.outcomes = append(o.outcomes, text)
}

// newURL returns a URL on which nothing listens.
func (o *operator) newURL() string {
	address := cluster.FreeAddresses(o.t, 1)[0]
	o.alias(address)
	return "http://" + address
}

func (o *operator) alias(address string) { o.aliases[address] = fmt.Sprint("address", len(o.aliases)) }

// machines prepares the n members of a new cluster. Their names are unique within the runbook.
func (o *operator) machines(n int) []*cluster.Member {
	all := cluster.NewMembers(o.t, n)
	for _, m := range all {
		m.Name = fmt.Sprint("m", len(o.aliases)/2)
		o.alias(m.ClientAddress())
		o.alias(m.PeerAddress())
	}
	cluster.Configure(all...)
	return all
}

// found starts a new cluster with some data.
func (o *operator) found(n int) []*cluster.Member {
	all := o.machines(n)
	o.start(all...)
	o.check(all...)
	return all
}

// foundOnEtcd is like found, but always runs etcd.
func (o *operator) foundOnEtcd(n int, then func([]*cluster.Member)) []*cluster.Member {
	defer func(program string) { o.program = program }(o.program)
	o.program = tool("etcd/etcd")
	all := o.found(n)
	then(all)
	return all
}

// certificates gives all members and etcdctl a certificate, which only https URLs use.
func (o *operator) certificates() (ca, members *testpki.Pair) {
	ca = testpki.NewCA(o.t)
	members, admin := ca.Issue("member", "127.0.0.1"), ca.Issue("admin")
	for _, side := range []string{"--", "--peer-"} {
		o.flags = append(o.flags, side+"cert-file", members.Cert, side+"key-file", members.Key, side+"trusted-ca-file", ca.Cert, side+"client-cert-auth")
	}
	o.ctlFlags = []string{"--cacert", ca.Cert, "--cert", admin.Cert, "--key", admin.Key}
	return ca, members
}

func (o *operator) launch(m *cluster.Member, flags ...string) {
	launch(o.t, m, o.program, slices.Concat(o.flags, flags)...)
}

// start starts the members, and waits until they are healthy.
func (o *operator) start(all ...*cluster.Member) {
	o.t.Helper()
	for _, m := range all {
		o.launch(m)
	}
	for _, m := range all {
		o.ctl(m, "endpoint", "health")
	}
}

func (o *operator) stop(all ...*cluster.Member) {
	o.t.Helper()
	for _, m := range all {
		noError(o.t, m.Signal(syscall.SIGTERM))
	}
	for _, m := range all {
		o.awaitExit(m)
	}
}

func (o *operator) awaitExit(m *cluster.Member) {
	o.t.Helper()
	await(o.t, m.Name+" exits", func() bool { return !m.Running() })
}

// roll restarts the members one at a time.
func (o *operator) roll(all ...*cluster.Member) {
	o.t.Helper()
	for _, m := range all {
		o.stop(m)
		o.start(m)
	}
}

// lose kills the members and deletes their data.
func (o *operator) lose(all ...*cluster.Member) {
	for _, m := range all {
		m.Kill()
		noError(o.t, os.RemoveAll(m.Dir))
	}
}

// try runs etcdctl once. The error is the last line of its standard error.
func (o *operator) try(m *cluster.Member, args ...string) (string, error) {
	var said strings.Builder
	c := command(tool("etcdctl"), slices.Concat([]string{"--endpoints", m.ClientURL, "--dial-timeout=10s", "--command-timeout=20s"}, o.ctlFlags, args)...)
	c.Stderr = &said
	out, err := c.Output()
	if text := strings.TrimSpace(said.String()); err != nil {
		err = fmt.Errorf("%w: %s", err, text[strings.LastIndex(text, "\n")+1:])
	}
	return strings.TrimSpace(string(out)), err
}

// ctl repeats etcdctl until it succeeds, as the tools that automate these runbooks do.
func (o *operator) ctl(m *cluster.Member, args ...string) string {
	o.t.Helper()
	for end := time.Now().Add(90 * time.Second); ; time.Sleep(time.Second) {
		out, err := o.try(m, args...)
		if err == nil {
			return out
		}
		if time.Now().After(end) || !m.Running() {
			o.t.Fatalf("etcdctl %q at %s: %v", args, m.Name, err)
		}
	}
}

func (o *operator) decode(m *cluster.Member, into any, args ...string) {
	o.t.Helper()
	noError(o.t, json.Unmarshal([]byte(o.ctl(m, append(args, "-w", "json")...)), into))
}

type listedMember struct {
	ID                   uint64
	Name                 string
	PeerURLs, ClientURLs []string
	IsLearner            bool
}

func (o *operator) members(at *cluster.Member) []listedMember {
	var list struct{ Members []listedMember }
	o.decode(at, &list, "member", "list")
	slices.SortFunc(list.Members, func(a, b listedMember) int { return strings.Compare(a.Name, b.Name) })
	return list.Members
}

// id returns the ID of m in etcdctl's notation.
func (o *operator) id(at, m *cluster.Member) string {
	o.t.Helper()
	for _, l := range o.members(at) {
		if l.Name == m.Name || slices.Contains(l.PeerURLs, m.PeerURL) {
			return fmt.Sprintf("%x", l.ID)
		}
	}
	o.t.Fatalf("%s does not list %s", at.Name, m.Name)
	return ""
}

func (o *operator) update(at, m *cluster.Member, url string) {
	o.t.Helper()
	o.ctl(at, "member", "update", o.id(at, m), "--peer-urls", url)
}

// add adds a member, and starts it with the settings that etcdctl prints.
func (o *operator) add(at, m *cluster.Member, flags ...string) {
	o.t.Helper()
	m.Initial = nil
	for line := range strings.Lines(o.ctl(at, append([]string{"member", "add", m.Name, "--peer-urls", m.PeerURL}, flags...)...)) {
		if name, value, _ := strings.Cut(line, "="); strings.HasPrefix(name, "ETCD_INITIAL_") {
			m.Initial = append(m.Initial, "-"+strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, "ETCD"), "_", "-")), strings.Trim(value, "\"\n"))
		}
	}
	if slices.Contains(flags, "--learner") { // etcd's learners fail the health check
		o.launch(m)
	} else {
		o.start(m)
	}
}

func (o *operator) save(m *cluster.Member) string {
	file := filepath.Join(o.t.TempDir(), "snapshot.db")
	o.ctl(m, "snapshot", "save", file)
	return file
}

func (o *operator) restore(m *cluster.Member, file string, flags ...string) {
	o.t.Helper()
	args := append([]string{"snapshot", "restore", file}, m.Identity(flags...)...)
	if out, err := command(tool("etcdutl"), args...).CombinedOutput(); err != nil {
		o.t.Fatalf("etcdutl: %v: %s", err, out)
	}
}

// check writes a key through each member, and records the keys that each has, and the member list.
func (o *operator) check(all ...*cluster.Member) {
	o.t.Helper()
	for _, m := range all {
		o.writes++
		o.ctl(m, "put", fmt.Sprint("key", o.writes), m.Name)
	}
	for _, m := range all {
		keys := o.ctl(m, "get", "key", "--prefix")
		await(o.t, m.Name+" has its own copy", func() bool { return o.ctl(m, "get", "key", "--prefix", "--consistency=s") == keys })
		o.record("the keys at "+m.Name, strings.Fields(keys))
	}
	for _, l := range o.members(all[0]) {
		l.ID = 0
		o.record("a member", l)
	}
}

// leads reports whether a member says that it is the leader.
func (o *operator) leads(m *cluster.Member) bool {
	var all []struct{ Status struct{ Leader uint64 } }
	o.decode(m, &all, "endpoint", "status")
	return fmt.Sprintf("%x", all[0].Status.Leader) == o.id(m, m)
}

func (o *operator) revision(m *cluster.Member) int64 {
	var r struct{ Header struct{ Revision int64 } }
	o.decode(m, &r, "get", "key")
	return r.Header.Revision
}
