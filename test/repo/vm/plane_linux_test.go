package vm

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// volumes is the number of disks for claims, of which none is used twice.
const volumes = 8

// plane is a Kubernetes control plane that stores its objects in kvd, and has the guest as its only
// node. It runs on the host, in a network namespace whose only link leads to the guest. Its fixed
// addresses and ports therefore belong to the test.
type plane struct {
	shell
	g     *guest
	dir   string
	enter []string // the prefix of a command that runs in the network namespace
}

func startKubernetes(t *testing.T) *plane {
	p := &plane{g: newGuest(t), dir: t.TempDir()}
	p.shell = shell{on: p, retrySeconds: 5}
	p.isolate(t)
	p.startAPIServer(t)
	p.startControllers(t)
	p.addVolumes(t)
	onHost(t, `test/repo/vm/containers.sh "$1" >&2
		cp test/repo/vm/kubelet.sh "$(command -v kubelet)" "$(command -v kube-proxy)" "$2"/{kubelet,kube-proxy}.conf "$1"
		ln -s "$PWD/packaging" "$2"`, p.g.payload(), p.dir)
	return p
}

// joinGuest boots the guest, and waits until it is a ready node.
func (p *plane) joinGuest(t *testing.T) {
	p.g.boot(t)
	p.g.run(t, "./kubelet.sh")
	p.run(t, "kubectl wait node guest --for create --timeout 1h; kubectl wait node guest --for condition=Ready --timeout 1h")
}

// isolate creates the network namespace, and connects the guest to it.
func (p *plane) isolate(t *testing.T) {
	holder := exec.Command("sleep", "infinity")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	background(t, holder)
	p.enter = []string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", holder.Process.Pid)}
	p.run(t, `ip link set lo up
		ip tuntap add guest mode tap
		ip address add 192.0.2.1/24 dev guest
		ip link set guest up
		ip route add 10.244.0.0/24 via 192.0.2.2`)
	p.g.enter = p.enter
	p.g.devices += " -netdev tap,id=plane,ifname=guest,script=no,downscript=no -device virtio-net-pci,netdev=plane,romfile="
}

func (p *plane) startAPIServer(t *testing.T) {
	p.run(t, "kvd cert ca --out plane-ca; kvd cert node --ca plane-ca --out plane 192.0.2.1")
	var tokens string
	for file, user := range map[string]string{
		"admin":      "admin,admin,system:masters",
		"kubelet":    "system:node:guest,guest,system:nodes",
		"kube-proxy": "system:kube-proxy,proxy",
	} {
		token := rand.Text()
		tokens += token + "," + user + "\n"
		p.write(t, file+".conf", fmt.Sprintf(`current-context: test
clusters: [{name: test, cluster: {server: "https://192.0.2.1:6443", certificate-authority-data: %s}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: db}}]`, p.run(t, "base64 -w 0 plane/ca.crt"), token))
	}
	p.write(t, "tokens", tokens)
	p.start(t, "kvd start --data store --listen=127.0.0.1:0 --etcd-listen=127.0.0.1:2379")
	p.until(t, "curl -fs --noproxy '*' 127.0.0.1:2379/health")
	// No controller watches the node's health, because a busy guest reports it too rarely.
	p.start(t, `kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=192.0.2.1 --advertise-address=192.0.2.1
		--service-cluster-ip-range=10.96.0.0/24 --tls-cert-file=plane/tls.crt --tls-private-key-file=plane/tls.key
		--service-account-issuer=https://192.0.2.1:6443 --service-account-key-file=plane/tls.crt --service-account-signing-key-file=plane/tls.key
		--token-auth-file=tokens --authorization-mode=Node,RBAC --kubelet-preferred-address-types=InternalIP
		--disable-admission-plugins=TaintNodesByCondition`)
	p.until(t, "kubectl get --raw /readyz")
}

func (p *plane) startControllers(t *testing.T) {
	const common = " --kubeconfig=admin.conf --leader-elect=false --secure-port=0"
	p.start(t, "kube-scheduler"+common)
	p.start(t, "kube-controller-manager"+common+` --use-service-account-credentials --flex-volume-plugin-dir=plugins
		--controllers=statefulset,job,deployment,replicaset,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection,endpointslice,disruption`)
	// Records and their absence are cached for as long as with kubeadm. No other names exist.
	p.write(t, "Corefile", `cluster.local {
		kubernetes {
			kubeconfig admin.conf test
			ttl 30
		}
		cache 30
	}
	. {
		template ANY ANY {
			rcode NXDOMAIN
		}
	}`)
	p.start(t, "coredns")
}

// addVolumes gives the guest empty disks, which the kubelet formats when a pod first uses them.
func (p *plane) addVolumes(t *testing.T) {
	var objects string
	for i := range volumes {
		name := fmt.Sprint("volume", i)
		onHost(t, `truncate -s 2G "$1"`, filepath.Join(p.g.dir, name))
		p.g.devices += fmt.Sprintf(" -drive if=none,format=raw,id=%s,file=%[1]s,cache=unsafe -device nvme-ns,drive=%[1]s", name)
		objects += fmt.Sprintf(`---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec:
  capacity: {storage: 2Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /dev/nvme0n%d, fsType: ext4}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [guest]}]}]}}
`, name, i+3) // the guest's own disk and the payload come first
	}
	p.write(t, "volumes.yaml", objects)
	p.run(t, "kubectl create -f volumes.yaml")
}

func (p *plane) write(t *testing.T, name, text string) {
	t.Helper()
	check(t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600))
}

// command prepares a program that knows no other cluster than this one.
func (p *plane) command(ctx context.Context, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, p.enter[0], append(p.enter[1:], args...)...)
	c.Dir = p.dir
	c.Env = []string{"KUBECONFIG=admin.conf", "HOME=" + p.dir, "PATH=" + os.Getenv("KVD_TEST_BINARIES") + ":" + os.Getenv("PATH")}
	return c
}

// start runs a program until the test ends, and returns the path of its output.
func (p *plane) start(t *testing.T, line string) string {
	t.Helper()
	args := strings.Fields(line)
	log, err := os.CreateTemp(p.dir, args[0]+".*.log")
	check(t, err)
	defer log.Close()
	c := p.command(context.Background(), args...)
	c.SysProcAttr, c.Stdout, c.Stderr = &syscall.SysProcAttr{}, log, log
	background(t, c)
	return log.Name()
}

// background starts a command that has a SysProcAttr, and kills it when the test ends.
func background(t *testing.T, c *exec.Cmd) {
	t.Helper()
	c.SysProcAttr.Pdeathsig = syscall.SIGKILL
	check(t, c.Start())
	t.Cleanup(func() {
		_ = c.Process.Kill() // it may have exited
		_ = c.Wait()
	})
}

// try runs a script on the host, and returns its output and whether it succeeded. One script may
// wait for several pods in turn.
func (p *plane) try(_ *testing.T, script string) (string, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	c := p.command(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	out, err := c.CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%s%v", out, err), false
	}
	return strings.TrimSpace(string(out)), true
}

// fail ends the test, and prints the state of the cluster.
func (p *plane) fail(t *testing.T, format string, args ...any) {
	t.Helper()
	state, _ := p.try(t, "tail -n 5 *.log; kubectl get pods,pvc -o wide; kubectl events | tail -n 30")
	t.Log(state)
	if p.g.qemu == nil {
		t.Fatalf(format, args...)
	}
	t.Logf("to use the cluster: %s kubectl --kubeconfig %s/admin.conf", strings.Join(p.enter, " "), p.dir)
	p.g.fail(t, format, args...)
}
