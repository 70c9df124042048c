package dropin

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

// TestStartScripts reads the log as Testcontainers and Bitnami's image do. The latter keeps or
// deletes a member's data by the message that it finds, so the other messages must be absent.
func TestStartScripts(t *testing.T) {
	const (
		connected = "established TCP streaming connection with remote peer"
		removed   = "the member has been permanently removed from the cluster"
		foreign   = `"error":"cluster ID mismatch"`
	)
	onBoth(t, func(t *testing.T, program string) {
		all := newInstances(t, 3)
		m := all[2]
		expect := func(text string, absent ...string) {
			t.Helper()
			await(t, "the log has "+text, func() bool { return strings.Contains(m.Log(), text) })
			for _, other := range absent {
				if strings.Contains(m.Log(), other) {
					t.Errorf("the log has both %s and %s", text, other)
				}
			}
		}
		runInstances(all, program)
		for _, text := range []string{
			"ready to serve client requests", `"status":"SERVING"`, "serving client traffic insecurely; this is strongly discouraged!",
			"published local member to cluster through raft", "now serving peer/client/metrics",
		} {
			expect(text)
		}
		id := m.id()
		stopInstances(syscall.SIGTERM, m)
		launch(t, m.Member, program)
		expect(connected, removed, foreign)

		stopInstances(syscall.SIGTERM, m)
		await(t, "the member is removed", func() bool {
			_, body := all[0].api.post(0, "/v3/cluster/member/remove", fmt.Sprintf(`{"ID":%q}`, id))
			return strings.Contains(body, "member not found")
		})
		all[1].serves() // a read waits until the member has applied the removal
		launch(t, m.Member, program)
		expect(removed, connected, foreign)
		m.Kill()
		stopInstances(syscall.SIGKILL, all[:2]...)

		// The cluster is created again, and one member returns with its old volume.
		all = newInstances(t, 3)
		m = all[2]
		runInstances(all, program)
		stopInstances(syscall.SIGKILL, all...)
		for _, m := range all {
			noError(t, os.Rename(m.Dir, m.Dir+".old"))
		}
		runInstances(all, program, "--initial-cluster-token=new")
		stopInstances(syscall.SIGTERM, m)
		m.Dir += ".old"
		launch(t, m.Member, program)
		if program == programAt(t, "kvd/etcd") { // a difference that docs/etcd/flags.md describes
			expect("belongs to cluster", connected, foreign)
		} else {
			expect(foreign, connected)
		}
	})
}
