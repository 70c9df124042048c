package packages

import (
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	core "k8s.io/api/core/v1"
)

const namespace = "db"

// serviceLinks are the variables that Kubernetes makes up for the service kvd. The manifest turns them off, but a
// node must also start where somebody has dropped that line.
var serviceLinks = []string{
	"KVD_SERVICE_HOST=192.0.2.254", "KVD_SERVICE_PORT=7411", "KVD_SERVICE_PORT_KVD=7411", "KVD_PORT=tcp://192.0.2.254:7411",
	"KVD_PORT_7411_TCP=tcp://192.0.2.254:7411", "KVD_PORT_7411_TCP_PROTO=tcp", "KVD_PORT_7411_TCP_PORT=7411", "KVD_PORT_7411_TCP_ADDR=192.0.2.254",
}

// pod runs one container of a pod. Its volumes outlast its processes.
type pod struct {
	process
	spec      *core.Container
	name      string
	container *container
	args      []string
	ip        netip.Addr
}

// secrets holds the data of each secret, by name.
type secrets map[string]map[string][]byte

// newPod does what the kubelet does before it starts a container.
func newPod(t *testing.T, object *core.Pod, spec *core.Container, all secrets) *pod {
	t.Helper()
	c, security := newContainer(t), object.Spec.SecurityContext
	p := &pod{spec: spec, name: object.Name, container: c}
	group := int(*security.FSGroup)
	c.user = syscall.Credential{Uid: uint32(*security.RunAsUser), Gid: uint32(*security.RunAsGroup), Groups: []uint32{uint32(group)}}
	if spec.Command != nil {
		c.entrypoint = spec.Command
	}
	write(t, c.root+"/etc/resolv.conf", resolvConf(namespace), 0o644)
	for _, dir := range []string{"/data", "/tmp"} {
		check(t, os.Chown(c.root+dir, 0, 0)) // readOnlyRootFilesystem: only a volume can be written
	}
	for _, mount := range spec.VolumeMounts {
		i := slices.IndexFunc(object.Spec.Volumes, func(v core.Volume) bool { return v.Name == mount.Name })
		if i < 0 {
			t.Fatalf("there is no volume %s", mount.Name)
		}
		if s := object.Spec.Volumes[i].Secret; s != nil {
			mountSecret(t, c.root+mount.MountPath, all[s.SecretName], os.FileMode(*s.DefaultMode), group)
		} else {
			mountDisk(t, c.root+mount.MountPath, group)
		}
	}
	p.expandVariables(t, object, all)
	return p
}

// certsSecret returns the files of a certificate directory.
func certsSecret(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	data := map[string][]byte{}
	for _, name := range []string{"ca.crt", "tls.crt", "tls.key"} {
		data[name] = []byte(read(t, dir, name))
	}
	return data
}

// mountDisk makes a folder look like a new file system.
func mountDisk(t *testing.T, dir string, group int) {
	t.Helper()
	check(t, os.RemoveAll(dir))
	check(t, os.MkdirAll(dir+"/lost+found", 0o700))
	check(t, os.Chown(dir, 0, group))
	check(t, os.Chmod(dir, 0o775|os.ModeSetgid))
}

// mountSecret lays out the files of a secret: they belong to root, behind links.
func mountSecret(t *testing.T, dir string, data map[string][]byte, mode os.FileMode, group int) {
	t.Helper()
	if data == nil {
		t.Fatalf("there is no secret for %s", dir)
	}
	for name, content := range data {
		path := filepath.Join(dir, "..data", name)
		write(t, path, string(content), mode)
		check(t, os.Chown(path, 0, group))
		check(t, os.Symlink("..data/"+name, filepath.Join(dir, name)))
	}
}

// expandVariables makes the environment and the arguments. $(NAME) is a variable that was defined before.
func (p *pod) expandVariables(t *testing.T, object *core.Pod, all secrets) {
	t.Helper()
	fields, values := map[string]string{"metadata.name": p.name, "metadata.namespace": namespace}, map[string]string{}
	for key, value := range object.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	var variables []core.EnvVar
	for _, from := range p.spec.EnvFrom {
		for name, value := range all[from.SecretRef.Name] {
			variables = append(variables, core.EnvVar{Name: name, Value: string(value)})
		}
	}
	expand := func(s string) string {
		return regexp.MustCompile(`\$\(\w+\)`).ReplaceAllStringFunc(s, func(reference string) string {
			if values[reference] == "" {
				t.Fatalf("%s has no value in %q", reference, s)
			}
			return values[reference]
		})
	}
	p.container.env = append(p.container.env, serviceLinks...)
	for _, e := range append(variables, p.spec.Env...) {
		value := expand(e.Value)
		if e.ValueFrom != nil {
			value = fields[e.ValueFrom.FieldRef.FieldPath]
		}
		values["$("+e.Name+")"] = value
		p.container.env = append(p.container.env, e.Name+"="+value)
	}
	for _, a := range p.spec.Args {
		p.args = append(p.args, expand(a))
	}
}

// start runs the container. All pods share one network here, so "all interfaces" becomes the pod's address.
func (p *pod) start(t *testing.T, ip netip.Addr) {
	t.Helper()
	args := slices.Clone(p.args)
	for i := range args {
		args[i] = strings.Replace(args[i], "listen=:", "listen="+ip.String()+":", 1)
	}
	p.ip, p.process = ip, start(t, p.container.run(args...))
}

// passes asks a probe.
func (p *pod) passes(t *testing.T, probe *core.Probe) bool {
	t.Helper()
	if !p.Running() {
		t.Fatalf("%s has ended: %v", p.name, p.State())
	}
	return p.responds(probe)
}

func (p *pod) responds(probe *core.Probe) bool {
	kubelet := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := kubelet.Get(fmt.Sprintf("http://%s:%d%s", p.ip, port(p.spec, probe.HTTPGet.Port), probe.HTTPGet.Path))
	if err != nil {
		return false
	}
	defer r.Body.Close()
	return r.StatusCode == http.StatusOK
}

func (p *pod) awaitLive(t *testing.T) {
	t.Helper()
	await(t, p.name+" is live", func() bool { return p.passes(t, p.spec.LivenessProbe) })
}

func (p *pod) awaitReady(t *testing.T) {
	t.Helper()
	await(t, p.name+" is ready", func() bool { return p.passes(t, p.spec.ReadinessProbe) })
}
