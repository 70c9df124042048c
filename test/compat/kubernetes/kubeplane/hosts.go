package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/kvd-db/kvd/internal/child"
)

// subnet is reserved for documentation (RFC 5737). kubeadm refuses to advertise loopback addresses.
const subnet = "192.0.2."

// plane is a control plane of three hosts. Each runs a member, and the first also runs the
// Kubernetes components.
type plane struct {
	kubeDir, etcdDir, kvdDir string
	dir                      string
	onKVD                    bool // members are started as kvd etcd

	hosts      []*host
	components map[string]*child.Process
	apiFlags   []string // added to the API server's flags
	api        *api
	release    int // the image tag of the Deployment
}

// host is a machine of the control plane. Its files are below root.
type host struct {
	number   int
	name, ip string
	root     string
	flags    []string // added to the member's flags
	member   *child.Process
}

func (h *host) path(name string) string { return filepath.Join(h.root, name) }
func (h *host) clientURL() string       { return "https://" + h.ip + ":2379" }
func (h *host) peerURL() string         { return "https://" + h.ip + ":2380" }

// local is the address that stands in for the host's own 127.0.0.1.
func (h *host) local() string { return fmt.Sprint("127.0.0.", h.number) }

// initConfig differs from kubeadm's defaults in two ways. The API server knows all members, so
// that it outlives the one on its own host. The peer certificates name all hosts, because a
// connection within one machine has its destination as its source address.
const initConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %[2]s}
nodeRegistration: {name: %[1]s, criSocket: "unix:///none.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %[3]s
controlPlaneEndpoint: %[4]s1:6443
apiServer:
  extraArgs: [{name: etcd-servers, value: "https://%[4]s1:2379,https://%[4]s2:2379,https://%[4]s3:2379"}]
etcd:
  local: {peerCertSANs: [%[4]s1, %[4]s2, %[4]s3]}
`

const joinConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane:
  localAPIEndpoint: {advertiseAddress: %[2]s}
nodeRegistration: {name: %[1]s, criSocket: "unix:///none.sock"}
discovery:
  file: {kubeConfigPath: /etc/kubernetes/admin.conf}
`

// kubeadm runs kubeadm with the host's root as its root directory.
func (p *plane) kubeadm(ctx context.Context, h *host, args string) error {
	log := h.path("kubeadm.log")
	k, err := start(log, append([]string{filepath.Join(p.kubeDir, "kubeadm"), "--rootfs", h.root}, strings.Fields(args)...)...)
	if err != nil {
		return err
	}
	select {
	case <-k.Ended():
	case <-ctx.Done():
		stop(syscall.SIGKILL, k)
	}
	if !k.State().Success() {
		return fmt.Errorf("kubeadm %s: %v; see %s", args, k.State(), log)
	}
	return nil
}

func (p *plane) initPhases(ctx context.Context, h *host, phases ...string) error {
	for _, phase := range phases {
		if err := p.kubeadm(ctx, h, "init phase "+phase+" --config /init.yaml"); err != nil {
			return err
		}
	}
	return nil
}

// addHost creates a host with its certificates. All hosts share the CAs of the first.
func (p *plane) addHost(ctx context.Context) (*host, error) {
	version, err := output(ctx, filepath.Join(p.kubeDir, "kubeadm"), "version", "-o", "short")
	if err != nil {
		return nil, err
	}
	n := len(p.hosts) + 1
	h := &host{number: n, name: fmt.Sprint("cp", n), ip: fmt.Sprint(subnet, n)}
	h.root = filepath.Join(p.dir, h.name)
	err = errors.Join(
		os.MkdirAll(h.path("etc/kubernetes/pki/etcd"), 0o755),
		os.WriteFile(h.path("init.yaml"), fmt.Appendf(nil, initConfig, h.name, h.ip, version, subnet), 0o644),
		os.WriteFile(h.path("join.yaml"), fmt.Appendf(nil, joinConfig, h.name, h.ip), 0o644),
	)
	if p.hosts = append(p.hosts, h); n > 1 {
		for name := range strings.FieldsSeq("ca.crt ca.key etcd/ca.crt etcd/ca.key front-proxy-ca.crt front-proxy-ca.key sa.key sa.pub") {
			name = "etc/kubernetes/pki/" + name
			err = errors.Join(err, os.Link(p.hosts[0].path(name), h.path(name)))
		}
	}
	if err != nil {
		return nil, err
	}
	// kubeadm reset recognizes a control-plane host by its manifest for the API server.
	return h, p.initPhases(ctx, h, "certs all", "kubeconfig all", "control-plane all")
}

// manifestFlags returns the flags in one of the host's static pod manifests, with paths below the
// host's root.
func (h *host) manifestFlags(name string) (flags []string, _ error) {
	text, err := os.ReadFile(h.path("etc/kubernetes/manifests/" + name + ".yaml"))
	here := strings.NewReplacer("=/etc/", "="+h.root+"/etc/", "=/var/", "="+h.root+"/var/", "//127.0.0.1:", "//"+h.local()+":")
	for line := range strings.Lines(string(text)) {
		if f, ok := strings.CutPrefix(strings.TrimSpace(line), "- --"); ok {
			flags = append(flags, "--"+here.Replace(f))
		}
	}
	if err == nil && len(flags) == 0 {
		err = fmt.Errorf("the manifest of %s on %s has no flags", name, h.name)
	}
	return flags, err
}

func (p *plane) startMember(h *host) error {
	flags, err := h.manifestFlags("etcd")
	if err != nil {
		return err
	}
	argv := []string{filepath.Join(p.etcdDir, "etcd")}
	if p.onKVD {
		argv = []string{filepath.Join(p.kvdDir, "kvd"), "etcd"}
	}
	h.member, err = start(h.path("etcd.log"), append(append(argv, flags...), h.flags...)...)
	return err
}

// startMembers starts the members that are not running, and waits for their readiness probes.
func (p *plane) startMembers(ctx context.Context) error {
	for _, h := range p.hosts {
		if !running(h.member) {
			if err := p.startMember(h); err != nil {
				return err
			}
		}
	}
	for _, h := range p.hosts {
		if err := await(ctx, "the member on "+h.name, func() error { return h.probe(ctx, "/readyz") }); err != nil {
			return err
		}
	}
	return nil
}

func (p *plane) stopMembers() {
	var all []*child.Process
	for _, h := range p.hosts {
		all = append(all, h.member)
	}
	stop(syscall.SIGTERM, all...)
}

// startComponents starts the components that are not running, as the kubelet would.
func (p *plane) startComponents(ctx context.Context) error {
	h := p.hosts[0]
	for _, name := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler"} {
		if running(p.components[name]) {
			continue
		}
		flags, err := h.manifestFlags(name)
		if err != nil {
			return err
		}
		if name == "kube-apiserver" {
			flags = append(flags, p.apiFlags...)
		}
		if p.components[name], err = start(h.path(name+".log"), append([]string{filepath.Join(p.kubeDir, name)}, flags...)...); err != nil {
			return err
		}
		if err := await(ctx, "the API server", func() error { return p.api.call(ctx, "GET", "/readyz", "", nil) }); err != nil {
			return err
		}
	}
	return nil
}

// stopComponents kills the components. They have no state, and the API server's graceful shutdown
// takes up to a minute.
func (p *plane) stopComponents() {
	for _, c := range p.components {
		stop(syscall.SIGKILL, c)
	}
}

// etcdctl runs etcdctl with the certificate that kubeadm creates for health checks.
func (p *plane) etcdctl(ctx context.Context, endpoint, args string) (string, error) {
	pki := p.hosts[0].path("etc/kubernetes/pki/etcd") + "/"
	return output(ctx, append([]string{
		filepath.Join(p.etcdDir, "etcdctl"), "--endpoints", endpoint, "--dial-timeout", "30s", "--command-timeout", "60s",
		"--cacert", pki + "ca.crt", "--cert", pki + "healthcheck-client.crt", "--key", pki + "healthcheck-client.key",
	}, strings.Fields(args)...)...)
}
