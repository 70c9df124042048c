package dropin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// programsVariable names a directory with the programs etcd/etcd and kvd/etcd.
const programsVariable = "KVD_TEST_DROPIN"

// onBoth runs a test against etcd and, if that passes, against kvd.
func onBoth(t *testing.T, test func(t *testing.T, program string)) {
	dir := os.Getenv(programsVariable)
	if dir == "" {
		t.Skip("run test/compat/dropin/test.sh")
	}
	for _, store := range []string{"etcd", "kvd"} {
		if !t.Run(store, func(t *testing.T) { test(t, filepath.Join(dir, store, "etcd")) }) {
			return
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var await = poll.Within(2 * time.Minute).Until

// command prepares a program that inherits no settings, such as endpoints or proxies.
func command(program string, args ...string) *exec.Cmd {
	c := exec.Command(program, args...)
	c.Env = []string{"PATH=" + os.Getenv("PATH")}
	return c
}

// launch starts a member, and does not wait.
func launch(t *testing.T, m *cluster.Member, program string, flags ...string) {
	t.Helper()
	m.Launch(t, command(program, m.Args(flags...)...))
}

func secured(url string) string { return strings.Replace(url, "http:", "https:", 1) }

// serverCerts names the files for TLS between clients and members. The zero value means no TLS.
type serverCerts struct{ ca, cert, key string }

// gateways is a client of the JSON gateways of some members.
type gateways struct {
	t       *testing.T
	members []*cluster.Member
	http    *http.Client
	token   string
}

func newGateways(t *testing.T, transport *http.Transport, members ...*cluster.Member) *gateways {
	return &gateways{t: t, members: members, http: &http.Client{Transport: transport, Timeout: 30 * time.Second}}
}

// store is a running cluster of three members.
type store struct {
	*gateways
	program string
	flags   []string // for every member
}

func startCluster(t *testing.T, program string, certs serverCerts) *store {
	transport := &http.Transport{}
	c := &store{gateways: newGateways(t, transport, cluster.NewMembers(t, 3)...), program: program}
	if certs.ca != "" {
		roots, err := os.ReadFile(certs.ca)
		noError(t, err)
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(roots)
		c.flags = []string{"--cert-file", certs.cert, "--key-file", certs.key}
		for _, m := range c.members {
			m.ClientURL = secured(m.ClientURL)
		}
	}
	for _, m := range c.members {
		launch(t, m, program, c.flags...)
	}
	for i := range c.members {
		await(t, "every member lists all members", func() bool {
			_, body := c.post(i, "/v3/cluster/member/list", "{}")
			return strings.Count(body, `"clientURLs"`) == len(c.members)
		})
	}
	return c
}

// addresses returns the addresses for clients.
func (c *store) addresses() (all []string) {
	for _, m := range c.members {
		all = append(all, m.ClientAddress())
	}
	return all
}

// restart starts a killed member, and waits until it serves reads.
func (c *store) restart(member int) {
	launch(c.t, c.members[member], c.program, c.flags...)
	await(c.t, "the member serves reads", func() bool {
		code, _ := c.post(member, "/v3/auth/status", "{}")
		return code != 0 && code < http.StatusInternalServerError
	})
}

func (c *gateways) open(member int, path, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, c.members[member].ClientURL+path, strings.NewReader(body))
	noError(c.t, err)
	if c.token != "" {
		r.Header.Set("Authorization", c.token)
	}
	return c.http.Do(r)
}

// post returns the status and the body of a response, or 0 and an error's text.
func (c *gateways) post(member int, path, body string) (int, string) {
	r, err := c.open(member, path, body)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, err.Error()
	}
	return r.StatusCode, string(b)
}

// call makes a call that must succeed, and decodes its response into the given value.
func (c *gateways) call(member int, path, body string, into any) {
	c.t.Helper()
	code, response := c.post(member, path, body)
	if code != http.StatusOK {
		c.t.Fatalf("%s: status %d: %s", path, code, response)
	}
	noError(c.t, json.Unmarshal([]byte(response), &into))
}

// enableAuth adds the user root, and a user app that may use the keys below /service/. The password
// of both is "secret". Later calls are made as root.
func (c *gateways) enableAuth() {
	for _, step := range [][2]string{
		{"user/add", `{"name":"root","password":"secret"}`},
		{"user/grant", `{"user":"root","role":"root"}`},
		{"user/add", `{"name":"app","password":"secret"}`},
		{"role/add", `{"name":"service"}`},
		{"role/grant", `{"name":"service","perm":{"permType":"READWRITE","key":"L3NlcnZpY2Uv","range_end":"L3NlcnZpY2Uw"}}`},
		{"user/grant", `{"user":"app","role":"service"}`},
		{"enable", `{}`},
	} {
		c.call(0, "/v3/auth/"+step[0], step[1], nil)
	}
	c.logIn("root")
}

func (c *gateways) logIn(user string) {
	var session struct{ Token string }
	c.token = ""
	c.call(0, "/v3/auth/authenticate", fmt.Sprintf(`{"name":%q,"password":"secret"}`, user), &session)
	c.token = session.Token
}

// leader returns the index of the member that leads.
func (c *gateways) leader() (member int) {
	await(c.t, "a member leads", func() bool {
		var status struct {
			Header struct {
				Member string `json:"member_id"`
			}
			Leader string
		}
		member = (member + 1) % len(c.members)
		c.call(member, "/v3/maintenance/status", "{}", &status)
		return status.Leader == status.Header.Member
	})
	return member
}
