package console

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// startWithUsers starts an encrypted cluster, and returns the tokens of admin and of a user who may only read.
func startWithUsers(t *testing.T, nodes int) (c *cluster.Cluster, admin, reader *url.Userinfo) {
	c = cluster.StartSecure(t, nodes)
	c.MustCLI(t, "user", "add", "reader")
	c.MustCLI(t, "user", "grant", "reader", "read", "default")
	login := func(user string) *url.Userinfo {
		return url.UserPassword(user, strings.TrimSpace(c.MustCLI(t, "user", "token", user, "-o", "raw")))
	}
	return c, login("admin"), login("reader")
}

func TestLoginInTheBrowser(t *testing.T) {
	t.Parallel()
	b := openBrowser(t)
	c, admin, _ := startWithUsers(t, 3)
	b.call("Security.setIgnoreCertificateErrors", params{"ignore": true}, nil) // the browser does not know the test's CA
	b.visit("https://" + admin.String() + "@" + c.Nodes[0].Admin + "/#users")  // it answers the challenge with that, as from its dialog
	b.await(`[document.URL, $("nav a").href]`, "https://"+c.Nodes[0].Admin+"/#users,https://"+c.Nodes[0].Admin+"/#trend")
	b.awaitText("#verdict", "Healthy")
	b.awaitText("#health", "3 of 3")
	b.awaitText("#users", "reader read default all keys 1")
	b.await(`$$("#users .note").length`, "0")
	b.awaitText("#locks", "No lock is held")
}

func TestOnlyAdminsAreLetIn(t *testing.T) {
	t.Parallel()
	c, admin, reader := startWithUsers(t, 1)
	check := func(scheme, certificate string, login *url.Userinfo, want int) {
		t.Helper()
		for _, path := range []string{"/", "/console/overview.json", "/console/heat.json", "/console/trend.json", "/console/coordination.json", "/console/keys.json", "/console/history.json"} {
			address := url.URL{Scheme: scheme, User: login, Host: c.Nodes[0].Admin, Path: path}
			answer, err := httpClient(c, certificate).Get(address.String())
			if err != nil {
				t.Fatal(err)
			}
			answer.Body.Close()
			asks := answer.Header.Get("WWW-Authenticate") != ""
			if answer.StatusCode != want || asks != (want == http.StatusUnauthorized) {
				t.Errorf("%s: %d, want %d; asks for a token: %t", path, answer.StatusCode, want, asks)
			}
		}
	}
	check("https", "admin", nil, http.StatusOK)
	check("https", "", admin, http.StatusOK)
	check("https", "", nil, http.StatusUnauthorized)
	check("https", "reader", nil, http.StatusUnauthorized)
	check("https", "", reader, http.StatusUnauthorized)
	check("https", "", url.UserPassword("admin", "wrong"), http.StatusUnauthorized)
	check("https", "", url.UserPassword("admin", ""), http.StatusUnauthorized)
	check("http", "", nil, http.StatusTemporaryRedirect)
	check("http", "", admin, http.StatusTemporaryRedirect)
	c.MustCLI(t, "user", "revoke", "admin", "all-tokens")
	check("https", "", admin, http.StatusUnauthorized)
}

// httpClient trusts the cluster's CA, shows the certificate of a user unless that is "", and follows no redirect.
func httpClient(c *cluster.Cluster, user string) *http.Client {
	dir := c.Certs(user)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(dir, "ca.crt"))))
	if user != "" {
		config.Certificates = append(config.Certificates, must(tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))))
	}
	return &http.Client{
		Transport:     &http.Transport{TLSClientConfig: config, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
