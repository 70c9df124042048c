package docs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestSecurityPage runs what docs/operate/security.md shows, and signs in to the console as it
// says.
func TestSecurityPage(t *testing.T) {
	text, s := page(t, "docs/operate/security.md")
	text = s.relocate(text)
	token := ""
	for _, l := range Script(text) {
		if s.run(l); strings.HasSuffix(l.Command, "user token admin") {
			token = strings.TrimSpace(s.printed)
		}
	}
	console := regexp.MustCompile(`Open <https://(\S+)>`).FindStringSubmatch(text)
	ca, err := os.ReadFile(filepath.Join(s.dir, "secure", "ca", "ca.crt"))
	if err != nil || console == nil || token == "" || len(s.processes) != 3 {
		t.Fatalf("the page has no CA, console, token or three nodes: %v", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	browser := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	for _, login := range []string{"", "admin:" + token + "@"} {
		r, err := browser.Get("https://" + login + console[1] + "console/overview.json")
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		if errors.Join(err, r.Body.Close()) != nil || bytes.Contains(body, []byte(`"alice"`)) != (login != "") {
			t.Errorf("signed in: %v; the console answers %s: %.300s", login != "", r.Status, body)
		}
	}
	for _, p := range s.processes {
		p.stop(t)
	}
}
