package dropin

import (
	"os"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// onKVD takes steps that kvd refuses, because they can lose writes. etcd does not check them.
func onKVD(t *testing.T) *operator {
	if os.Getenv(programsVariable) == "" {
		t.Skip("run test/compat/dropin/runbooks.sh")
	}
	return &operator{t: t, program: tool("kvd/etcd"), aliases: map[string]string{}}
}

// refused starts a member, which must exit with the given reason.
func (o *operator) refused(m *cluster.Member, reason string, flags ...string) {
	o.t.Helper()
	o.launch(m, flags...)
	o.awaitExit(m)
	if m.State().Success() || !strings.Contains(m.Log(), reason) {
		o.t.Fatalf("%s was not refused with %q", m.Name, reason)
	}
}

func TestRunbookRefusesSecondCluster(t *testing.T) {
	o := onKVD(t)
	all := o.foundOnEtcd(3, func(all []*cluster.Member) { o.stop(all[0]) })
	o.refused(all[0], "still responds", "--force-new-cluster")
	o.stop(all[1:]...)
	o.start(all...)
	o.stop(all[0])
	o.refused(all[0], "another member responds", "--force-new-cluster")
	o.start(all[0])
	o.stop(all...)
	o.launch(all[0], "--force-new-cluster")
	o.ctl(all[0], "endpoint", "health")
	o.refused(all[1], "belongs to cluster")
}

func TestRunbookRefusesSecondRestore(t *testing.T) {
	o := onKVD(t)
	old, all := o.found(1)[0], o.machines(3)
	first := o.save(old)
	o.check(old)
	o.restore(all[2], o.save(old))
	o.lose(old)
	o.restore(all[0], first)
	o.restore(all[1], first)
	o.start(all[:2]...)
	o.refused(all[2], "did not import it") // its snapshot is newer
	o.lose(all[2])
	o.restore(all[2], first)
	o.start(all[2])
	for _, m := range []*cluster.Member{all[2], all[1]} { // the second finds no leader
		o.lose(m)
		o.restore(m, first)
		o.refused(m, "did not import it")
	}
}
