package flags

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

func parse(t *testing.T, line string, environ ...string) *Config {
	t.Helper()
	c, err := Parse(strings.Fields(line), environ)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return c
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s is %+v, want %+v", what, got, want)
	}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "etcd.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEveryFlagOfEtcdIsKnown(t *testing.T) {
	text, err := os.ReadFile("testdata/flags.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "--"); ok {
			if _, known := lookUp(name); !known {
				t.Errorf("--%s is unknown", name)
			}
		}
	}
}

func TestManualNamesEveryFlagThatMatters(t *testing.T) {
	text, err := os.ReadFile("../../../docs/etcd/flags.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range slices.Concat(used, refused) {
		if !strings.Contains(string(text), "`--"+d.name+"`") {
			t.Errorf("the manual lacks --%s", d.name)
		}
	}
}

func TestKubeadm(t *testing.T) {
	c := parse(t, `--advertise-client-urls=https://192.0.2.10:2379 --cert-file=server.crt --client-cert-auth=true --data-dir=/var/lib/etcd
		--experimental-initial-corrupt-check=true --feature-gates=InitialCorruptCheck=true --initial-advertise-peer-urls=https://192.0.2.10:2380
		--initial-cluster=cp2=https://192.0.2.10:2380,cp1=https://192.0.2.9:2380 --initial-cluster-state=existing --key-file=server.key
		--listen-client-urls=https://127.0.0.1:2379,https://192.0.2.10:2379 --listen-metrics-urls=http://127.0.0.1:2381
		--listen-peer-urls=https://192.0.2.10:2380 --name=cp2 --peer-cert-file=peer.crt --peer-client-cert-auth=true --peer-key-file=peer.key
		--peer-trusted-ca-file=ca.crt --snapshot-count=10000 --trusted-ca-file=ca.crt --experimental-watch-progress-notify-interval=5s`)
	equal(t, "the client side", *c.ClientTLS, certs.Files{Cert: "server.crt", Key: "server.key", CA: "ca.crt", MinVersion: tls.VersionTLS12, Role: certs.RoleUser})
	equal(t, "the peer side", *c.PeerTLS, certs.Files{Cert: "peer.crt", Key: "peer.key", CA: "ca.crt", MinVersion: tls.VersionTLS12, Role: certs.RoleNode, CheckSource: true})
	others, err := c.Join()
	equal(t, "the other members", others, []string{"192.0.2.9:2380"})
	equal(t, "the error", err, nil)
	equal(t, "existing", c.Cluster.Existing, true)
	equal(t, "the progress interval", c.Limits.ProgressInterval, 5*time.Second)
	equal(t, "the number of ignored flags", len(c.Ignored), 3)
	if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "the same CA") {
		t.Errorf("the warnings are %q", c.Warnings)
	}
}

func TestMilvus(t *testing.T) {
	c := parse(t, "-advertise-client-urls=http://etcd:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd",
		"ETCD_AUTO_COMPACTION_MODE=revision", "ETCD_AUTO_COMPACTION_RETENTION=1000", "ETCD_QUOTA_BACKEND_BYTES=4294967296", "ETCD_DATA_DIR=/other")
	equal(t, "the directory", c.DataDir, "/etcd")
	equal(t, "the compaction", c.Compaction, kv.AutoCompaction{Age: 5 * time.Minute, Revisions: 1000})
	equal(t, "the quota", c.QuotaBytes, 4<<30)
	equal(t, "the services", c.Services, []Service{{Keyspace, []URL{{"http://0.0.0.0:2379", "tcp", "0.0.0.0:2379", false}}, []URL{{"http://etcd:2379", "tcp", "etcd:2379", false}}}})
}

func TestForeignVariablesAreReportedWithoutValues(t *testing.T) {
	c := parse(t, "", "ETCD_ROOT_PASSWORD=secret", "ETCD_VERSION=3.5.0", "ETCD_TRUSTED_CA_FILE=", "ETCD_NAME=a", "ETCD_INITIAL_CLUSTER=a=http://a:2380,b=http://b:2380,")
	equal(t, "the warnings", c.Warnings, []string{"ignoring variables that are not settings of etcd: ETCD_ROOT_PASSWORD, ETCD_VERSION"})
	equal(t, "the advertised URLs", Texts(c.Cluster.Advertise), []string{"http://a:2380"})
	equal(t, "the directory", c.DataDir, "a.etcd")
}

const sampleFile = `
name: one
wal-dir:
discovery:
proxy: off
enable-v2: false
quota-backend-bytes: 8589934592
auto-compaction-retention: 2
watch-progress-notify-interval: 5000000000
listen-client-urls: https://localhost:2379, unix:///run/etcd.sock
listen-peer-urls: https://localhost:2380
log-outputs: [stdout, /var/log/etcd.log]
cipher-suites: [TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305]
client-transport-security: {auto-tls: yes, cert-file: }
peer-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca, allowed-cn: [a, b]}
`

func TestFileReplacesFlagsAndVariables(t *testing.T) {
	c := parse(t, "--name two", "ETCD_CONFIG_FILE="+writeFile(t, sampleFile), "ETCD_DATA_DIR=/other")
	equal(t, "the directory", c.DataDir, "one.etcd")
	equal(t, "the quota", c.QuotaBytes, 8<<30)
	equal(t, "the compaction", c.Compaction, kv.AutoCompaction{Age: 2 * time.Hour})
	equal(t, "the progress interval", c.Limits.ProgressInterval, 5*time.Second)
	equal(t, "the socket", c.Services[0].Listen[1], URL{"unix:///run/etcd.sock", "unix", "/run/etcd.sock", false})
	equal(t, "the outputs", c.Log.Outputs, []string{"stdout", "/var/log/etcd.log"})
	equal(t, "the self-signed certificate", c.ClientTLS.Cert, "one.etcd/fixtures/client/cert.pem")
	equal(t, "the suites", c.PeerTLS.CipherSuites, []uint16{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256})
	equal(t, "the allowed names", c.PeerTLS.AllowedNames, []string{"a", "b"})
	equal(t, "the warnings", c.Warnings, []string{"flags and ETCD_* variables are ignored because there is a configuration file: data-dir, name"})
}

func TestDefaults(t *testing.T) {
	c := parse(t, "--name x --initial-cluster default=http://localhost:2380")
	equal(t, "the initial cluster", c.Cluster.Initial, nil)
	equal(t, "the quota", c.QuotaBytes, 2<<30)
	equal(t, "the compaction", c.Compaction.Off(), true)
	equal(t, "a disabled quota", parse(t, "--quota-backend-bytes=-1").QuotaBytes, 0)
	equal(t, "no revisions in revision mode", parse(t, "--auto-compaction-mode revision").Compaction.Off(), true)
	equal(t, "a duration in revision mode", parse(t, "--auto-compaction-mode revision --auto-compaction-retention 5m").Compaction.Off(), true)
	if _, err := Parse([]string{"--version"}, nil); !errors.Is(err, ErrVersion) {
		t.Errorf("--version: %v", err)
	}
}

func TestRefusals(t *testing.T) {
	const client, peer = "--listen-client-urls https://localhost:1 ", "--listen-peer-urls https://localhost:1 "
	misspelled := writeFile(t, "peer-transport-security: {alowed-cn: a}")
	for line, want := range map[string]string{
		"--discovery-srv example.com":          "--initial-cluster",
		"--proxy on":                           "instead of a proxy",
		"--peer-require-magic":                 "not defined",
		"--client-cert-auth true":              "not a valid flag",
		"grpc-proxy start":                     "no command",
		"--listen-client-urls localhost:2379":  "must have the form",
		"--listen-peer-urls unix://peer":       "TCP only",
		"--tls-min-version TLS1.1":             "TLS1.2, TLS1.3",
		"--cipher-suites TLS_NONE":             "no suite",
		"--auto-compaction-retention -1":       "whole number",
		"--cors example.com":                   "not a web origin",
		"--listen-keyspace-urls etcd=unix://a": "differ from",
		"--config-file " + misspelled:          "alowed-cn",
		client:                                 "no certificate",

		client + "--auto-tls --client-cert-auth":                        "cannot be verified",
		client + "--cert-file c --key-file k --client-cert-auth":        "without --trusted-ca-file",
		peer + "--peer-cert-file c --peer-key-file k --peer-crl-file r": "without --peer-trusted-ca-file",

		"--name a --initial-cluster b=http://b:1":                                  "no member named",
		"--name a --initial-cluster a=http://a:1 --initial-cluster-state existing": "no other member",
	} {
		c, err := Parse(strings.Fields(line), nil)
		if err == nil {
			_, err = c.Join()
			err = errors.Join(err, c.Discovery)
		}
		if err == nil || kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want a refusal with %q", line, err, want)
		}
	}
}

func TestOpenPortsAreReported(t *testing.T) {
	for line, want := range map[string]string{
		"--listen-peer-urls http://0.0.0.0:2380":                                    "can pose as a member",
		"--listen-peer-urls https://0.0.0.0:2380 --peer-auto-tls":                   "can pose as a member",
		"--listen-client-urls http://0.0.0.0:2379 --cert-file c --client-cert-auth": "without TLS",
	} {
		if got := parse(t, line).Warnings; len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: %q, want a warning with %q", line, got, want)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add(sampleFile)
	f.Add("initial-cluster: a=,=b\nlisten-peer-urls: ','\ndiscovery-config: {token: [1]}")
	f.Fuzz(func(t *testing.T, text string) {
		v := &values{given: map[string]string{}}
		if v.fromYAML([]byte(text)) == nil {
			checkConfig(t, v)
		}
	})
}

// checkConfig checks that the settings are either refused or consistent.
func checkConfig(t *testing.T, v *values) {
	c, err := v.config()
	if err != nil || c.Refusals != nil {
		return
	}
	_, _ = c.Join()
	if c.Cluster.Listen[0].TLS != (c.PeerTLS != nil) || c.Services[0].Listen[0].TLS && c.ClientTLS == nil {
		t.Errorf("the URLs and the certificates disagree: %+v", c)
	}
}

// FuzzArguments takes each line of the text as an argument and as a variable.
func FuzzArguments(f *testing.F) {
	f.Add("-name=a\n--initial-cluster\na=http://127.0.0.1:1,b=unix://x\n--auto-compaction-retention=1h")
	f.Add("ETCD_LISTEN_KEYSPACE_URLS=events=http://127.0.0.1:1\nETCD_QUOTA_BACKEND_BYTES=-1")
	f.Fuzz(func(t *testing.T, text string) {
		lines := strings.Split(text, "\n")
		arguments, variables := &values{given: map[string]string{}}, &values{given: map[string]string{}}
		_ = arguments.fromArguments(lines) // keeps the flags before an invalid one
		variables.fromEnvironment(lines)
		checkConfig(t, arguments)
		checkConfig(t, variables)
	})
}
