package packages

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
)

const (
	// apiServer has a fixed port, which is free in the test's own network.
	apiServer   = "https://127.0.0.1:6443"
	inNamespace = "/api/v1/namespaces/" + namespace
)

// plane is a real Kubernetes control plane, which stores its objects in kvd.
type plane struct {
	dir, token, kubeconfig string
	http                   *http.Client
	controllers            process
}

func startAPIServer(t *testing.T, flags ...string) *plane {
	t.Helper()
	dir := t.TempDir()
	p := &plane{dir: dir, token: rand.Text(), kubeconfig: dir + "/kubeconfig"}
	output(t, program(t, "kvd", "cert", "ca", "--out", dir+"/ca"))
	output(t, program(t, "kvd", "cert", "node", "--ca", dir+"/ca", "--out", dir+"/tls", "127.0.0.1"))
	p.http = trusting(t, dir+"/tls", "127.0.0.1")
	write(t, dir+"/tokens", p.token+",admin,admin,system:masters\n", 0o600)
	write(t, p.kubeconfig, fmt.Sprintf(`current-context: test
clusters: [{name: test, cluster: {server: %q, certificate-authority: tls/ca.crt}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: %s}}]`, apiServer, p.token, namespace), 0o600)
	start(t, program(t, "kvd", "start", "--data", dir+"/store", "--listen=127.0.0.1:0", "--etcd-listen=127.0.0.1:12379")).ready(t)
	server := start(t, exec.Command("kube-apiserver", append(flags, "--etcd-servers=http://127.0.0.1:12379",
		"--bind-address=127.0.0.1", "--advertise-address=192.0.2.1", "--service-cluster-ip-range=198.51.100.0/24",
		"--tls-cert-file="+dir+"/tls/tls.crt", "--tls-private-key-file="+dir+"/tls/tls.key",
		"--service-account-issuer="+apiServer, "--service-account-key-file="+dir+"/tls/tls.crt", "--service-account-signing-key-file="+dir+"/tls/tls.key",
		"--token-auth-file="+dir+"/tokens", "--authorization-mode=Node,RBAC", "--disable-admission-plugins=TaintNodesByCondition")...))
	await(t, "the API server is ready", func() bool { return !server.Running() || p.call("GET", "/readyz", "", nil) == nil })
	p.create(t, "/api/v1/namespaces", `{"metadata": {"name": %q, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, namespace)
	return p
}

// startControllers also registers six machines in three zones, and volumes.
func (p *plane) startControllers(t *testing.T) {
	t.Helper()
	common := []string{"--kubeconfig=" + p.kubeconfig, "--leader-elect=false", "--secure-port=0"}
	start(t, exec.Command("kube-scheduler", common...))
	p.controllers = start(t, exec.Command("kube-controller-manager", append(common, "--use-service-account-credentials", "--flex-volume-plugin-dir="+p.dir+"/plugins",
		"--controllers=statefulset,job,deployment,replicaset,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection")...))
	for i := range 6 {
		p.create(t, "/api/v1/nodes", `{"metadata": {"name": "m%d", "labels": {"kubernetes.io/hostname": "m%[1]d", "topology.kubernetes.io/zone": "z%d"}},
			"status": {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "10"}}}`, i, i/2)
		p.create(t, "/api/v1/persistentvolumes", `{"metadata": {"name": "v%d"},
			"spec": {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}}`, i)
	}
}

// trusting returns a client that expects a certificate for name from the CA in a directory.
func trusting(t *testing.T, dir, name string) *http.Client {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(t, dir, "ca.crt")))
	return &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: name}}}
}

// callJSON decodes the response into result, unless that is nil.
func callJSON(c *http.Client, method, url, token, body string, result any) error {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	r, err := c.Do(request)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if r.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s: %s: %s", method, url, r.Status, bytes.TrimSpace(text))
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

func (p *plane) call(method, path, body string, result any) error {
	return callJSON(p.http, method, apiServer+path, p.token, body, result)
}

func (p *plane) create(t *testing.T, path, format string, args ...any) {
	t.Helper()
	check(t, p.call("POST", path, fmt.Sprintf(format, args...), nil))
}

// command prepares a line that runs helm or kubectl. It knows no other cluster than this one.
func (p *plane) command(line string) *exec.Cmd {
	words := strings.Fields(line)
	c := exec.Command(words[0], words[1:]...)
	c.Env = []string{"KUBECONFIG=" + p.kubeconfig, "HOME=" + p.dir, "PATH=" + os.Getenv("PATH")}
	return c
}

// refuses runs a command that must fail for the given reason.
func (p *plane) refuses(t *testing.T, line, reason string) {
	t.Helper()
	if out, err := p.command(line).CombinedOutput(); err == nil || !strings.Contains(string(out), reason) {
		t.Errorf("%s: got %v, want a failure with %q\n%s", line, err, reason, out)
	}
}
