package dropin

import (
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// programAt returns a program below the directory that programsVariable names.
func programAt(t *testing.T, path string) string {
	if os.Getenv(programsVariable) == "" {
		t.Skip("run test/compat/dropin/test.sh")
	}
	return filepath.Join(os.Getenv(programsVariable), path)
}

const etcd34, etcdctl34 = "3.4/usr/bin/etcd", "3.4/usr/bin/etcdctl"

// instance is one member whose program, settings and way of stopping a test chooses.
type instance struct {
	*cluster.Member
	api *gateways // has only this member
}

func newInstance(t *testing.T, m *cluster.Member) *instance {
	return &instance{m, newGateways(t, &http.Transport{DisableKeepAlives: true}, m)}
}

// newInstances prepares the members of a cluster.
func newInstances(t *testing.T, n int) (all []*instance) {
	for _, m := range cluster.NewMembers(t, n) {
		all = append(all, newInstance(t, m))
	}
	return all
}

// serves waits until the member responds to a read, or exits.
func (m *instance) serves() bool {
	await(m.api.t, m.Name+" serves or exits", func() bool {
		code, _ := m.api.post(0, "/v3/kv/range", `{"key":"aw=="}`)
		return code == http.StatusOK || !m.Running()
	})
	return m.Running()
}

func runInstances(all []*instance, program string, flags ...string) {
	for _, m := range all {
		launch(m.api.t, m.Member, program, flags...)
	}
	for _, m := range all {
		if !m.serves() {
			m.api.t.Fatalf("%s has exited:\n%s", m.Name, m.Log())
		}
	}
}

func stopInstances(signal syscall.Signal, all ...*instance) {
	for _, m := range all {
		noError(m.api.t, m.Signal(signal))
	}
	for _, m := range all {
		await(m.api.t, m.Name+" exits", func() bool { return !m.Running() })
	}
}

// insist repeats a call until it succeeds.
func (m *instance) insist(path, body string) {
	await(m.api.t, path+" succeeds", func() bool {
		code, _ := m.api.post(0, path, body)
		return code == http.StatusOK
	})
}

func (m *instance) id() string {
	var status struct{ Header map[string]string }
	m.api.call(0, "/v3/maintenance/status", "{}", &status)
	return status.Header["member_id"]
}
