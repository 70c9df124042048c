package encryption

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func read(path ...string) string { return string(must(os.ReadFile(filepath.Join(path...)))) }

func write(dir, name, text string) {
	check(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}

func has(text, expression string) error {
	if !regexp.MustCompile(expression).MatchString(text) {
		return fmt.Errorf("nothing matches %s in %.2000q", expression, text)
	}
	return nil
}

func want(t *testing.T, text, expression string) {
	t.Helper()
	if err := has(text, expression); err != nil {
		t.Error(err)
	}
}

func wantExit(t *testing.T, r cluster.Result, code int, expression string) {
	t.Helper()
	if r.Code != code || has(r.Stdout+r.Stderr, expression) != nil {
		t.Errorf("%v\nwant exit code %d and %s", r, code, expression)
	}
}

func kvd(t *testing.T, c *cluster.Cluster, args ...string) cluster.Result {
	return cluster.Run(t, nil, c.Binaries.KVD, args...)
}

// configOf is a folder as programs use it that know nothing of kvd.
func configOf(dir string) *tls.Config {
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM([]byte(read(dir, "ca.crt")))
	if pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")); err == nil {
		c.Certificates = []tls.Certificate{pair}
	}
	return c
}

// get is the status and body of an answer, or the error. Like curl it offers both h2 and http/1.1.
func get(c *tls.Config, url string) string {
	client := http.Client{Timeout: cluster.Patience, Transport: &http.Transport{TLSClientConfig: c.Clone(), ForceAttemptHTTP2: true, DisableKeepAlives: true}}
	r, err := client.Get(url)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	return fmt.Sprintf("%d %s", r.StatusCode, must(io.ReadAll(r.Body)))
}

func metrics(n *cluster.Node) string { return get(nil, "http://"+n.Admin+"/metrics") }

func awaitMetric(t *testing.T, c *cluster.Cluster, n *cluster.Node, expression string) {
	t.Helper()
	c.Eventually(t, "a metric", func() error { return has(metrics(n), expression) })
}
