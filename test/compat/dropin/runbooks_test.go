package dropin

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// Each test in this file runs an operator's procedure, and compares the results of kvd and etcd.

func TestRunbookOutdatedFlags(t *testing.T) {
	compare(t, func(o *operator) {
		changePort := func(at, m *cluster.Member) {
			m.PeerURL = o.newURL()
			o.update(at, m, m.PeerURL)
		}
		all := o.foundOnEtcd(3, func(all []*cluster.Member) {
			changePort(all[0], all[0])
			o.roll(all[0])
			o.stop(all...)
		})
		o.start(all...)
		changePort(all[0], all[1])
		o.roll(all[1])
		o.stop(all[2]) // this one misses its update
		changePort(all[0], all[2])
		o.start(all[2])
		o.roll(all...)
		o.check(all...)

		o.stop(all...)
		all[0].Initial = nil
		o.start(all...)
		o.check(all...)
	})
}

func TestRunbookReuseMachine(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(4)
		o.ctl(all[0], "member", "remove", o.id(all[0], all[3]))
		o.lose(all[3])
		cluster.Configure(all[3]) // another cluster, at an address that the others' flags still list
		o.start(all[3])
		o.roll(all[:3]...)
		o.check(all...)
	})
}

func TestRunbookPeerTLS(t *testing.T) {
	compare(t, func(o *operator) {
		o.certificates()
		all := o.found(3)
		for i, m := range all {
			m.PeerURL = secured(m.PeerURL)
			o.update(all[(i+1)%3], m, m.PeerURL)
			if i == 1 { // the flags are outdated for the first and the last, and mixed for this one
				cluster.Configure(all...)
			}
			o.roll(m)
			o.check(all...)
		}
	})
}

func TestRunbookSecondPeerPort(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		o.certificates()
		for _, m := range all {
			m.PeerURL += "," + secured(o.newURL())
		}
		o.roll(all...)
		for _, m := range all {
			_, m.PeerURL, _ = strings.Cut(m.PeerURL, ",")
			o.update(all[0], m, m.PeerURL)
		}
		o.roll(all...)
		o.check(all...)
	})
}

func TestRunbookForceNewCluster(t *testing.T) {
	compare(t, func(o *operator) {
		all, learner := o.found(3), o.machines(1)[0]
		o.add(all[0], learner, "--learner")
		o.ctl(learner, "get", "key", "--consistency=s")
		before := o.revision(all[0])
		o.lose(all[1], all[2], learner)
		for range 2 { // a supervisor restarts it before the flag is removed
			o.stop(all[0])
			o.launch(all[0], "--force-new-cluster")
			o.check(all[0])
		}
		o.record("the revision has grown", o.revision(all[0]) > before)
		o.roll(all[0])
		o.add(all[0], all[1])
		o.add(all[0], all[2])
		o.lose(all[0])
		o.check(all[1:]...)
	})
}

func TestRunbookForceOnEtcdData(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.foundOnEtcd(3, func(all []*cluster.Member) {
			o.lose(all[1:]...)
			o.stop(all[0])
		})
		o.launch(all[0], "--force-new-cluster")
		o.check(all[0])
		o.roll(all[0])
		o.check(all[0])
	})
}

func TestRunbookRestoreMajority(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		file := o.save(all[0])
		o.check(all...)
		o.lose(all...)
		for _, m := range all {
			o.restore(m, file)
		}
		o.start(all[1:]...)
		o.check(all[1:]...)
		o.start(all[0])
		o.lose(all[1])
		o.check(all[0], all[2])
	})
}

func TestRunbookMoveLeader(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		for _, to := range all {
			await(o.t, "the leader moves", func() bool {
				_, err := o.try(all[max(slices.IndexFunc(all, o.leads), 0)], "move-leader", o.id(to, to))
				return err == nil
			})
			o.record("the target leads", o.leads(to))
		}
		_, err := o.try(all[2], "move-leader", "abc")
		o.record("a move to an unknown member", err)
		id := o.id(all[2], all[0])
		o.lose(all[0])
		_, err = o.try(all[2], "move-leader", id, "--command-timeout=3s")
		o.record("a move to a dead member fails", err != nil)
		o.check(all[1:]...)
	})
}

func TestRunbookReplaceMember(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		for _, next := range []*cluster.Member{all[2], o.machines(1)[0]} { // at the same address, and at another
			o.lose(all[2])
			o.ctl(all[0], "member", "remove", o.id(all[0], all[2]))
			o.add(all[0], next)
			all[2] = next
			o.check(all...)
		}
		o.lose(all[0])
		o.check(all[1:]...)
	})
}

func TestRunbookMigrateMember(t *testing.T) {
	compare(t, func(o *operator) {
		all, next := o.found(3), o.machines(1)[0]
		o.stop(all[2])
		noError(o.t, os.CopyFS(next.Dir, os.DirFS(all[2].Dir)))
		o.update(all[0], all[2], next.PeerURL)
		next.Name, all[2] = all[2].Name, next
		cluster.Configure(all...)
		o.start(next)
		o.lose(all[0])
		o.check(all[1:]...)
	})
}

func TestRunbookRestore(t *testing.T) {
	compare(t, func(o *operator) {
		old := o.found(1)[0]
		lease := strings.Fields(o.ctl(old, "lease", "grant", "3600"))[1]
		o.ctl(old, "put", "key-leased", "v", "--lease", lease)
		file, saved := o.save(old), o.revision(old)
		o.lose(old)
		all := o.machines(3)
		for _, m := range all {
			o.restore(m, file, "--bump-revision=1000000", "--mark-compacted")
		}
		o.start(all...)
		o.record("the bump", o.revision(all[0])-saved)
		_, err := o.try(all[0], "get", "key1", fmt.Sprint("--rev=", saved))
		o.record("a read from before", err)
		o.check(all...)
		o.ctl(all[0], "lease", "revoke", lease)
		o.check(all...)
	})
}

func TestRunbookLostQuorum(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		o.lose(all[1:]...)
		file := o.save(all[0])
		o.lose(all[0])
		cluster.Configure(all[0])
		o.restore(all[0], file, "--initial-cluster-token=k8s_etcd")
		o.start(all[0])
		o.add(all[0], all[1])
		o.add(all[0], all[2])
		cluster.Configure(all...)
		o.flags = []string{"--initial-cluster-state=existing"}
		o.roll(all...)
		o.check(all...)
	})
}

func TestRunbookNoSpace(t *testing.T) {
	compare(t, func(o *operator) {
		o.flags = []string{"--quota-backend-bytes=1048576"}
		m, value := o.found(1)[0], make([]byte, 90_000)
		await(o.t, "the quota is exceeded", func() bool {
			rand.Read(value)
			_, err := o.try(m, "put", "large", base64.StdEncoding.EncodeToString(value))
			return err != nil && strings.Contains(err.Error(), "database space exceeded")
		})
		o.record("there is an alarm", strings.Contains(o.ctl(m, "alarm", "list"), "NOSPACE"))
		o.ctl(m, "compact", "--physical", fmt.Sprint(o.revision(m)))
		o.ctl(m, "defrag")
		o.ctl(m, "alarm", "disarm")
		_, err := o.try(m, "put", "key", "v")
		o.record("the next put", err)
		o.record("the alarms", o.ctl(m, "alarm", "list"))
		o.check(m)
	})
}

func TestRunbookDefragment(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		o.ctl(all[0], "del", "key1")
		o.ctl(all[0], "compact", "--physical", fmt.Sprint(o.revision(all[0])))
		o.record("defragmented", strings.Count(o.ctl(all[0], "defrag", "--cluster"), "Finished"))
		o.check(all...)
		var hashes []struct{ HashKV struct{ Hash uint32 } }
		o.decode(all[0], &hashes, "endpoint", "hashkv", "--cluster", fmt.Sprint("--rev=", o.revision(all[0])))
		o.record("hashes", len(hashes))
		o.record("different hashes", len(slices.Compact(hashes)))
	})
}

func TestRunbookPowerFailure(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		for _, m := range all {
			m.Kill()
		}
		o.start(all[1:]...)
		o.check(all[1:]...)
		o.start(all[0])
		o.check(all...)
	})
}

func TestRunbookAuthentication(t *testing.T) {
	compare(t, func(o *operator) {
		all := o.found(3)
		for _, step := range []string{"user add root:secret", "user grant-role root root", "auth enable"} {
			o.record(step, o.ctl(all[0], strings.Fields(step)...))
		}
		o.ctlFlags = []string{"--user=root:secret"}
		o.stop(all[0])
		o.update(all[1], all[0], all[0].PeerURL) // Bitnami's image does so at a restart
		o.start(all[0])
		o.check(all...)
		id := o.id(all[0], all[2])
		o.ctlFlags = nil
		for _, step := range []string{"get key1", "get key1 --user=root:wrong", "member remove " + id} {
			_, err := o.try(all[0], strings.Fields(step)...)
			o.record("a call without the password", err)
		}
	})
}

func TestRunbookJoinAndReset(t *testing.T) {
	compare(t, func(o *operator) {
		o.certificates()
		all := o.machines(3)
		for _, m := range all {
			m.ClientURL, m.PeerURL = secured(m.ClientURL), secured(m.PeerURL)
		}
		cluster.Configure(all[0])
		o.start(all[0])
		for i, m := range all[1:] {
			o.check(all[:i+1]...)
			o.add(all[0], m, "--learner")
			o.ctl(all[0], "member", "promote", o.id(all[0], m))
		}
		o.check(all...)
		o.roll(all...) // each manifest lists only the members that existed when it was written
		for i, m := range all[:2] {
			o.ctl(all[2], "member", "remove", o.id(all[2], m))
			o.awaitExit(m)
			o.check(all[i+1:]...)
		}
	})
}

func TestRunbookCertificates(t *testing.T) {
	compare(t, func(o *operator) {
		ca, pair := o.certificates()
		all := o.machines(3)
		for _, m := range all {
			m.PeerURL = secured(m.PeerURL)
		}
		cluster.Configure(all...)
		o.start(all...)
		for _, m := range all {
			m.ClientURL = secured(m.ClientURL)
			o.roll(m)
		}
		o.check(all...)
		pair.Replace(ca.Issue("renewed", "127.0.0.1"))
		config := clientTLS(o.t, ca)
		for _, url := range []string{all[1].ClientURL, all[1].PeerURL} {
			await(o.t, "the new certificate is served", func() bool {
				c, err := tls.Dial("tcp", strings.TrimPrefix(url, "https://"), config)
				noError(o.t, err)
				defer c.Close()
				return c.ConnectionState().PeerCertificates[0].Subject.CommonName == "renewed"
			})
		}
		o.roll(all[0])
		o.check(all...)
	})
}

// clientTLS returns the settings of a client with a new certificate from ca.
func clientTLS(t *testing.T, ca *testpki.Pair) *tls.Config {
	own := ca.Issue("client")
	pair, err := tls.LoadX509KeyPair(own.Cert, own.Key)
	noError(t, err)
	roots, err := os.ReadFile(ca.Cert)
	noError(t, err)
	c := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM(roots)
	return c
}
