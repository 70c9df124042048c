package dropin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/host/child"
	"github.com/kvd-db/kvd/internal/poll"
)

// programsVariable names a directory with the programs etcd/etcd and kvd/etcd.
const programsVariable = "KVD_TEST_DROPIN"

// onBoth runs a test against etcd and, if that passes, against kvd.
func onBoth(t *testing.T, test func(t *testing.T, program string)) {
	dir := os.Getenv(programsVariable)
	if dir == "" {
		t.Skip("run make test-dropin")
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

// freeAddresses returns distinct loopback addresses on which nothing listens.
func freeAddresses(t *testing.T, n int) (all []string) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		noError(t, err)
		defer l.Close()
		all = append(all, l.Addr().String())
	}
	return all
}

var await = poll.Within(2 * time.Minute).Until

// command prepares a program that inherits no settings, such as endpoints or proxies.
func command(program string, args ...string) *exec.Cmd {
	c := exec.Command(program, args...)
	c.Env = []string{"PATH=" + os.Getenv("PATH")}
	return c
}

// start starts a process, and returns a function that kills it. The test's cleanup does that too,
// and logs the end of the process's output if the test failed.
func start(t *testing.T, c *exec.Cmd) (kill func()) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	noError(t, err)
	defer log.Close()
	c.Stdout, c.Stderr = log, log
	p, err := child.Start(c, child.Options{})
	noError(t, err)
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("%s:\n%s", c, text[max(len(text)-2000, 0):])
		}
	})
	return p.Kill
}

// serverCerts names the files for TLS between clients and members. The zero value means no TLS.
type serverCerts struct{ ca, cert, key string }

// cluster is three members, and a client of their JSON gateways.
type cluster struct {
	t         *testing.T
	scheme    string
	addresses []string // for clients
	commands  [][]string
	kill      [3]func()
	http      *http.Client
	token     string
}

func startCluster(t *testing.T, program string, certs serverCerts) *cluster {
	free, transport := freeAddresses(t, 6), &http.Transport{}
	c := &cluster{t: t, scheme: "http://", addresses: free[:3], http: &http.Client{Transport: transport, Timeout: 30 * time.Second}}
	var shared []string
	if certs.ca != "" {
		roots, err := os.ReadFile(certs.ca)
		noError(t, err)
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(roots)
		c.scheme, shared = "https://", []string{"--cert-file", certs.cert, "--key-file", certs.key}
	}
	shared = append(shared, "--initial-cluster", fmt.Sprintf("m0=http://%s,m1=http://%s,m2=http://%s", free[3], free[4], free[5]))
	for i, address := range c.addresses {
		client, peer := c.scheme+address, "http://"+free[3+i]
		c.commands = append(c.commands, append([]string{
			program, "--name", fmt.Sprint("m", i), "--data-dir", t.TempDir(), "--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		}, shared...))
		c.launch(i)
	}
	for i := range c.addresses {
		await(t, "every member lists all members", func() bool {
			_, body := c.post(i, "/v3/cluster/member/list", "{}")
			return strings.Count(body, `"clientURLs"`) == len(c.addresses)
		})
	}
	return c
}

func (c *cluster) launch(member int) {
	c.kill[member] = start(c.t, command(c.commands[member][0], c.commands[member][1:]...))
}

// restart starts a killed member, and waits until it serves reads.
func (c *cluster) restart(member int) {
	c.launch(member)
	await(c.t, "the member serves reads", func() bool {
		code, _ := c.post(member, "/v3/auth/status", "{}")
		return code != 0 && code < http.StatusInternalServerError
	})
}

func (c *cluster) open(member int, path, body string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, c.scheme+c.addresses[member]+path, strings.NewReader(body))
	noError(c.t, err)
	if c.token != "" {
		r.Header.Set("Authorization", c.token)
	}
	return c.http.Do(r)
}

// post returns the status and the body of a response, or 0 and an error's text.
func (c *cluster) post(member int, path, body string) (int, string) {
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
func (c *cluster) call(member int, path, body string, into any) {
	c.t.Helper()
	code, response := c.post(member, path, body)
	if code != http.StatusOK {
		c.t.Fatalf("%s: status %d: %s", path, code, response)
	}
	noError(c.t, json.Unmarshal([]byte(response), &into))
}

// enableAuth adds the user root, and a user app that may use the keys below /service/. The password
// of both is "secret". Later calls are made as root.
func (c *cluster) enableAuth() {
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

func (c *cluster) logIn(user string) {
	var session struct{ Token string }
	c.token = ""
	c.call(0, "/v3/auth/authenticate", fmt.Sprintf(`{"name":%q,"password":"secret"}`, user), &session)
	c.token = session.Token
}

// leader returns the index of the member that leads.
func (c *cluster) leader() (member int) {
	await(c.t, "a member leads", func() bool {
		var status struct {
			Header struct {
				Member string `json:"member_id"`
			}
			Leader string
		}
		member = (member + 1) % len(c.addresses)
		c.call(member, "/v3/maintenance/status", "{}", &status)
		return status.Leader == status.Header.Member
	})
	return member
}
