package dropin

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// settingChoices has one setting per line, with its values. kvd must warn of those marked with "!".
// None names a host: OWN is a server of the test. Tracing and DNS discovery are left out, because
// etcd would connect elsewhere.
const settingChoices = `!snapshot-count 0 5 100000
!max-wals 0 5
!heartbeat-interval 10 100
!pre-vote true false
!backend-batch-interval 0s 10ms
!backend-bbolt-freelist-type map array
!unsafe-no-fsync true
!initial-cluster-token a 17
!max-concurrent-streams 100 4294967295
!socket-reuse-address true
!feature-gates InitialCorruptCheck=true
!metrics basic extensive
!enable-pprof true
!enable-v2 true false
!experimental-initial-corrupt-check true
!log-package-levels etcdserver=WARNING
!proxy-failure-wait 5000
!discovery-fallback exit
!v2-deprecation write-only
!wal-dir DIR/wal
proxy off
debug false
unheard-of 1 text
quota-backend-bytes -1 0 8589934592 9223372036854775807
max-txn-ops 0 1 1000000 18446744073709551615
max-request-bytes 10000 33554432 4294967296
max-learners -1 0 3
bcrypt-cost 0 3 4 12
auth-token simple simple,ttl=5m jwt,sign-method=HS256,priv-key=KEY,issuer=x jwt,sign-method=HS256,priv-key=KEY,ttl=
auth-token-ttl 0 1 4294967296
self-signed-cert-validity 0 1 1000
auto-compaction-mode periodic revision
auto-compaction-retention 0 1 500ms 30m 1000000
grpc-keepalive-min-time -1s 0s 1ms
grpc-keepalive-interval -1s 0s 1h
grpc-keepalive-timeout -1s 0s 20s
watch-progress-notify-interval -1s 0s 1ms 5s
experimental-watch-progress-notify-interval 5s
warning-unary-request-duration -1s 0s 1s
strict-reconfig-check true false
cors * OWN OWN?x unix://socket:1
host-whitelist * 127.0.0.1
cipher-suites TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
tls-min-version TLS1.2
tls-max-version TLS1.2 TLS1.3
listen-metrics-urls http://127.0.0.1:0 http://127.0.0.1:
log-level debug info warn INFO
log-format json console
log-outputs default stdout stderr stderr,DIR/log stderr,file://DIR/log`

// generatedSettings is a configuration in the three forms that etcd reads.
type generatedSettings struct {
	flags, variables, warned []string
	file                     string
}

func (g *generatedSettings) add(name, value string) {
	g.addOutsideFile(name, value)
	if d, err := time.ParseDuration(value); name == "log-outputs" || name == "cipher-suites" {
		value = `["` + strings.ReplaceAll(value, ",", `","`) + `"]`
	} else if err == nil && name != "auto-compaction-retention" {
		value = fmt.Sprint(int64(d))
	} else if value != "true" && value != "false" && strings.Trim(value, "-0123456789") != "" || strings.HasSuffix(name, "-retention") || strings.HasSuffix(name, "-token") {
		value = "'" + value + "'"
	}
	g.file += name + ": " + value + "\n"
}

func (g *generatedSettings) addOutsideFile(name, value string) {
	g.flags = append(g.flags, "--"+name+"="+value)
	g.variables = append(g.variables, "ETCD_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
}

// addTLS gives the clients' side certificates, and the file leftovers of older releases.
func (g *generatedSettings) addTLS(t *testing.T, r *rand.Rand, m *instance, ca, own *testpki.Pair) {
	pair, err := tls.LoadX509KeyPair(own.Cert, own.Key)
	noError(t, err)
	roots, err := os.ReadFile(ca.Cert)
	noError(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	config.RootCAs.AppendCertsFromPEM(roots)
	m.ClientURL, m.api.http.Transport = secured(m.ClientURL), &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
	g.file += "client-transport-security:\n  ca-file:\n  comment: text\n"
	for _, s := range [][2]string{{"cert-file", own.Cert}, {"key-file", own.Key}, {"trusted-ca-file", ca.Cert}, {"client-cert-auth", "true"}, {"auto-tls", "true"}}[:2+r.IntN(4)] {
		g.addOutsideFile(s[0], s[1])
		g.file += "  " + s[0] + ": " + s[1] + "\n"
	}
}

// startGenerated starts a program with the settings of a seed. help limits the flags to those of one
// release, whereas variables and files also have those of the others.
func startGenerated(t *testing.T, seed uint64, program, help string) (*instance, *generatedSettings) {
	r, m, dir, ca := rand.New(rand.NewPCG(seed, 0)), newInstances(t, 1)[0], t.TempDir(), testpki.NewCA(t)
	own, server := ca.Issue("member", "127.0.0.1"), httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	form := []string{"flags", "variables", "file"}[seed%3]
	exists := func(name string) bool { return form != "flags" || strings.Contains(help, "  --"+name+" ") }
	g := &generatedSettings{file: []string{"", "name: replaced\n", "Max-Snapshots: 5\n", "notes: {1: [2024-01-01]}\n"}[r.IntN(4)]}
	restart := r.IntN(4) == 0 && form != "flags" // etcd 3.7 has no such flag
	if restart {
		runInstances([]*instance{m}, program)
		m.insist("/v3/kv/put", putBody("old", "1"))
		stopInstances(syscall.SIGTERM, m)
		g.add("discovery", server.URL+"/token")
	} else {
		g.add("initial-cluster", cluster.InitialCluster(m.Member))
	}
	if r.IntN(3) == 0 {
		g.addTLS(t, r, m, ca, own)
	}
	for _, s := range [][2]string{
		{"name", m.Name},
		{"data-dir", m.Dir},
		{"listen-client-urls", m.ClientURL},
		{"advertise-client-urls", m.ClientURL},
		{"listen-peer-urls", m.PeerURL},
		{"initial-advertise-peer-urls", m.PeerURL},
		{"enable-grpc-gateway", "true"},
	} {
		g.add(s[0], s[1])
	}
	for line := range strings.Lines(settingChoices) {
		words := strings.Fields(line)
		name, warned := strings.CutPrefix(words[0], "!")
		if r.IntN(3) > 0 || !exists(name) || restart && name == "wal-dir" {
			continue
		}
		g.add(name, strings.NewReplacer("DIR", dir, "OWN", server.URL, "KEY", own.Key).Replace(words[1+r.IntN(len(words)-1)]))
		if name == "log-outputs" { // the default logger of 3.4 has only one output
			g.add("logger", "zap")
		}
		if warned {
			g.warned = append(g.warned, "--"+strings.TrimPrefix(name, "experimental-"))
		}
	}
	var c *exec.Cmd
	switch path := filepath.Join(dir, "etcd.yaml"); form {
	case "flags":
		c = command(program, g.flags...)
	case "variables":
		c = command(program)
		c.Env = append(c.Env, g.variables...)
	default:
		noError(t, os.WriteFile(path, []byte(g.file), 0o600))
		c = command(program, "--config-file", path)
	}
	m.Launch(t, c)
	return m, g
}

// TestGeneratedSettings checks that kvd serves with every configuration with which etcd does.
func TestGeneratedSettings(t *testing.T) {
	releases := []string{programAt(t, "etcd/etcd"), programAt(t, etcd34)}
	const seeds = 36
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("KVD_TEST_SETTINGS_SEED"), fmt.Sprint(time.Now().Unix())), 10, 64)
	noError(t, err)
	rejected := 0
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			outcome := func(m *instance) string {
				code, _ := m.api.post(0, "/v3/kv/put", putBody("k", "v"))
				return fmt.Sprint(code, strings.ReplaceAll(m.contents(), m.PeerURL, "PEER"))
			}
			etcd := releases[seed%2]
			help, err := command(etcd, "--help").CombinedOutput()
			noError(t, err)
			m, _ := startGenerated(t, seed, etcd, string(help))
			if !m.serves() {
				rejected++
				t.Logf("etcd rejects the settings: %s", m.Log()[max(len(m.Log())-300, 0):])
				return
			}
			want := outcome(m)
			m.Kill()
			m, g := startGenerated(t, seed, programAt(t, "kvd/etcd"), string(help))
			if !m.serves() {
				t.Fatalf("kvd does not start with\n%s\n%s", g.file, m.Log())
			}
			if got := outcome(m); got != want {
				t.Errorf("kvd has %s, but etcd has %s, with\n%s", got, want, g.file)
			}
			for _, name := range g.warned {
				await(t, "kvd warns of "+name, func() bool { return strings.Contains(m.Log(), name) })
			}
		})
	}
	if 2*rejected > seeds {
		t.Errorf("etcd rejects %d of %d configurations, so too few were compared", rejected, seeds)
	}
}
