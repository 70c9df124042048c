package dropin

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

func putBody(key, value string) string {
	encode := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(`{"key":%q,"value":%q}`, encode([]byte(key)), encode([]byte(value)))
}

// contents describes the keys, the leases and the members' peer URLs.
func (m *instance) contents() string {
	var state struct {
		Kvs, Leases []map[string]string
		Members     []struct{ PeerURLs []string }
	}
	m.api.call(0, "/v3/kv/range", `{"key":"AA==","range_end":"AA=="}`, &state)
	m.api.call(0, "/v3/lease/leases", "{}", &state)
	m.api.call(0, "/v3/cluster/member/list", "{}", &state)
	var peers []string
	for _, p := range state.Members {
		peers = append(peers, p.PeerURLs...)
	}
	slices.Sort(peers)
	return fmt.Sprint(state.Kvs, state.Leases, peers)
}

// compareTakeover starts etcd 3.4 on copies of the stopped members' directories, and kvd on the
// originals. Both must serve the same data.
func compareTakeover(t *testing.T, all ...*instance) {
	var copies []*instance
	for _, m := range all {
		m.wantDryRun(true, "stopped")
		c := *m.Member
		c.Dir += ".copy"
		noError(t, command("cp", "-a", m.Dir, c.Dir).Run())
		copies = append(copies, newInstance(t, &c))
	}
	runInstances(copies, programAt(t, etcd34))
	want := copies[0].contents()
	stopInstances(syscall.SIGKILL, copies...)
	runInstances(all, programAt(t, "kvd/etcd"))
	for _, m := range all {
		if got := m.contents(); got != want {
			t.Errorf("kvd has\n%s\nbut etcd has\n%s", got, want)
		}
	}
}

// wantDryRun checks the verdict of a dry run, and that its report has the texts separated by "|".
func (m *instance) wantDryRun(ready bool, texts string, flags ...string) {
	t := m.api.t
	t.Helper()
	out, err := command(programAt(t, "kvd/etcd"), m.Args(append(flags, "--dry-run")...)...).CombinedOutput()
	for text := range strings.SplitSeq(texts, "|") {
		if (err == nil) != ready || !strings.Contains(string(out), text) {
			t.Fatalf("the dry run ends with %v, want ready=%v and %q:\n%s", err, ready, text, out)
		}
	}
}

func (m *instance) wantRefusal(text string, flags ...string) {
	m.wantDryRun(false, text, flags...)
	launch(m.api.t, m.Member, programAt(m.api.t, "kvd/etcd"), flags...)
	if m.serves() || !strings.Contains(m.Log(), text) {
		m.api.t.Fatalf("kvd does not refuse with %q:\n%s", text, m.Log())
	}
}

func TestTakeoverAfterRestore(t *testing.T) {
	old, ctl := programAt(t, etcd34), programAt(t, etcdctl34)
	source, snapshot := newInstances(t, 1), filepath.Join(t.TempDir(), "snapshot")
	runInstances(source, old)
	source[0].insist("/v3/kv/put", putBody("before", "1"))
	noError(t, command(ctl, "--endpoints", source[0].ClientURL, "snapshot", "save", snapshot).Run())
	for name, then := range map[string]func(all []*instance) (running []*instance){
		"never started": nil,
		"unchanged":     func(all []*instance) []*instance { return all },
		"member removed": func(all []*instance) []*instance {
			all[0].insist("/v3/cluster/member/remove", fmt.Sprintf(`{"ID":%q}`, all[2].id()))
			all[2].Kill()
			return all[:2]
		},
		"forced into a new cluster": func(all []*instance) []*instance {
			stopInstances(syscall.SIGKILL, all...)
			runInstances(all[:1], old, "--force-new-cluster", "--snapshot-count=2")
			return all[:1]
		},
	} {
		t.Run(name, func(t *testing.T) {
			all := newInstances(t, 3)
			for _, m := range all {
				noError(t, command(ctl, append([]string{"snapshot", "restore", snapshot}, m.Identity()...)...).Run())
			}
			if then != nil {
				runInstances(all, old)
				all = then(all)
				all[0].insist("/v3/kv/put", putBody("after", "2"))
				stopInstances(syscall.SIGTERM, all...)
			}
			compareTakeover(t, all...)
		})
	}
}

func TestTakeoverAfterCrash(t *testing.T) {
	old, all := programAt(t, etcd34), newInstances(t, 1)
	m, leftover := all[0], filepath.Join(all[0].Dir, "member/wal/1.tmp")
	runInstances(all, old, "--max-request-bytes=10000000")
	await(t, "the log has a second segment", func() bool {
		m.api.post(0, "/v3/kv/put", `{"key":"eA==","lease":1,"value":"`+strings.Repeat("A", 8<<20)+`"}`)
		_, err := os.Stat(leftover)
		return err == nil
	})
	stopInstances(syscall.SIGKILL, m)
	runInstances(all, old)
	stopInstances(syscall.SIGTERM, m)

	// Each of these writes is acknowledged, and only in the log.
	const createLock = `{"compare":[{"key":"bG9jaw==","target":"CREATE","create_revision":0}],"success":[{"request_put":{"key":"bG9jaw=="}}]}`
	for _, write := range [][2]string{{"/v3/kv/put", putBody("k", "v")}, {"/v3/kv/txn", createLock}, {"/v3/lease/grant", `{"ID":7,"TTL":3600}`}} {
		runInstances(all, old, "--backend-batch-interval=1h")
		m.insist(write[0], write[1])
		m.insist("/v3/maintenance/alarm", "{}") // makes etcd sync the write's commit index
		stopInstances(syscall.SIGKILL, m)
		m.wantRefusal("may lack acknowledged writes")
		// Without these files, it looks as if etcd was killed between closing its log and its database.
		noError(t, os.Remove(filepath.Join(m.Dir, "member/wal/0.tmp")))
		noError(t, os.Rename(leftover, m.Dir+".tmp"))
		m.wantRefusal("may lack acknowledged writes")
		noError(t, os.Rename(m.Dir+".tmp", leftover))
		runInstances(all, old)
		stopInstances(syscall.SIGTERM, m)
	}

	runInstances(all, old)
	m.wantDryRun(true, "running|once crashed")
	m.insist("/v3/kv/txn", createLock)
	m.insist("/v3/kv/deleterange", `{"key":"eA=="}`)
	m.insist("/v3/lease/grant", `{"ID":8,"TTL":3600}`)
	m.insist("/v3/lease/revoke", `{"ID":8}`)
	stopInstances(syscall.SIGTERM, m)
	compareTakeover(t, m)
}

func TestTakeoverWithVersion2Keys(t *testing.T) {
	old, all := programAt(t, etcd34), newInstances(t, 1)
	runInstances(all, old, "--enable-v2")
	all[0].wantDryRun(true, "--enable-v2 has no effect", "--enable-v2")
	if code, body := all[0].api.post(0, "/v2/keys/queue?value=1", ""); code != http.StatusCreated {
		t.Fatal(code, body)
	}
	stopInstances(syscall.SIGTERM, all...)
	all[0].wantRefusal("neither imports nor serves", "--enable-v2")
	compareTakeover(t, all...)
}

func TestDryRunUnderLoad(t *testing.T) {
	for name, program := range map[string]string{"3.4": programAt(t, etcd34), "current": programAt(t, "etcd/etcd")} {
		t.Run(name, func(t *testing.T) {
			all := newInstances(t, 3)
			runInstances(all, program, "--backend-batch-limit=1")
			m := all[0]
			ctx, cancel := context.WithCancel(t.Context())
			var writer sync.WaitGroup
			defer writer.Wait()
			defer cancel()
			m.insist("/v3/kv/put", putBody("k", "v"))
			writer.Go(func() {
				for ctx.Err() == nil {
					m.api.post(0, "/v3/kv/put", putBody("k", strings.Repeat("v", 5000)))
				}
			})
			for range 30 {
				m.wantDryRun(true, "running|MiB needed|Expected pause")
			}
			cancel()
			m.insist("/v3/kv/put", putBody(strings.Repeat("k", 9000), ""))
			m.insist("/v3/kv/put", putBody("k", "v"))
			stopInstances(syscall.SIGKILL, all[2])
			m.wantDryRun(false, `keys are limited|"m2" cannot be reached|--proxy`, "--proxy=on")
			if files, err := os.ReadDir(m.Dir); err != nil || len(files) != 1 {
				t.Errorf("the data directory has %v, %v", files, err)
			}
		})
	}
}
