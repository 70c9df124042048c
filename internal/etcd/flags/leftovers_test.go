package flags

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func wantReported(t *testing.T, c *Config, names string) {
	t.Helper()
	for name := range strings.FieldsSeq(names) {
		if said := fmt.Sprint(c.Ignored, c.Warnings); !strings.Contains(said, name) {
			t.Errorf("%s is not reported: %s", name, said)
		}
	}
}

func TestValuesThatEtcdTolerates(t *testing.T) {
	c := parse(t, `--bcrypt-cost=0 --max-txn-ops=0 --max-request-bytes=18446744073709551615 --max-learners=0 --grpc-keepalive-min-time=-1s
		--auto-compaction-retention=10ms --auth-token=jwt,sign-method=HS256,pub-key=,issuer=x --cors=unix:///a --cert-file=c
		--log-level=WARNING --log-output=file:///log --warning-unary-request-duration=0`, "ETCD_ENABLE_V2=true", "ETCD_DEBUG=maybe")
	equal(t, "the authentication", c.Auth, Auth{"jwt,sign-method=HS256", 5 * time.Minute, 10})
	equal(t, "the limits", []int{c.Limits.TxnOpsMax, c.Limits.RequestBytesMax, c.Cluster.LearnersMax}, []int{128, math.MaxInt32, 1})
	equal(t, "the compaction", c.Compaction, kv.AutoCompaction{Age: time.Second})
	equal(t, "the origins", c.HTTP.Origins, nil)
	equal(t, "the log", c.Log, Log{Level: "warn", Format: "json", Outputs: []string{"/log"}, SlowRequest: 300 * time.Millisecond})
	wantReported(t, c, "bcrypt-cost max-txn-ops max-request-bytes max-learners min-time retention issuer cors cert-file enable-v2")
}

func TestFilesThatEtcdTolerates(t *testing.T) {
	c := parse(t, "--config-file "+writeFile(t, `
name: first
name: 2024-01-01
Data-Dir: /data
proxy: false
log-package-levels: {raft: DEBUG}
listen-client-urls: https://localhost:2379
key-file: outside
shared: &shared {cert-file: c, key-file: k, trusted-ca-file: ca, ca-file: ca}
client-transport-security: {<<: *shared, 1: one, crl-file: ""}
peer-transport-security: {ca-file: }
`))
	equal(t, "the settings", []string{c.Name, c.DataDir, c.ClientTLS.Key, c.ClientTLS.CA}, []string{"2024-01-01", "/data", "k", "ca"})
	wantReported(t, c, `"name" log-package-levels shared "ca-file" "1" crl-file`)
	equal(t, "the name in an empty file", parse(t, "--config-file "+writeFile(t, "")).Name, "default")

	for _, key := range []string{"ca-file", "crl-file", "client_cert_auth", "trusted-ca"} {
		path := writeFile(t, "client-transport-security: {cert-file: c, key-file: k, "+key+": x}")
		if _, err := Parse([]string{"--config-file", path}, nil); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: %v, want a refusal", key, err)
		}
	}
}
