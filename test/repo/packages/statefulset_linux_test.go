package packages

import (
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
)

// statefulSet plays the controllers of Kubernetes.
type statefulSet struct {
	*manifests
	dns    *dns
	certs  string
	pods   []*pod
	lastIP netip.Addr
	client *container // in another namespace
	writes int
}

func newStatefulSet(t *testing.T) *statefulSet {
	t.Helper()
	s := &statefulSet{manifests: readManifests(t), dns: startDNS(t), certs: makeCerts(t), lastIP: netip.MustParseAddr("192.0.2.1"), client: newContainer(t)}
	write(t, s.client.root+"/etc/resolv.conf", resolvConf("shop"), 0o644)
	mountSecret(t, s.client.root+"/certs", certsSecret(t, s.certs+"/admin"), 0o440, int(s.client.user.Gid))
	s.client.env = append(s.client.env, fmt.Sprintf("KVD_TARGET=%s.%s:%d", s.clients.Name, namespace, s.clients.Spec.Ports[0].Port))
	return s
}

func (s *statefulSet) newPod(t *testing.T, ordinal int) *pod {
	t.Helper()
	object := &core.Pod{Spec: *s.set.Spec.Template.Spec.DeepCopy()}
	object.Name = fmt.Sprintf("%s-%d", s.set.Name, ordinal)
	object.Spec.Volumes = append(object.Spec.Volumes, core.Volume{Name: s.set.Spec.VolumeClaimTemplates[0].Name})
	return newPod(t, object, s.container(), secrets{"kvd-certs": certsSecret(t, s.certs+"/node")})
}

// scale starts the pods that are missing, and returns them.
func (s *statefulSet) scale(t *testing.T, replicas int) []*pod {
	t.Helper()
	had := len(s.pods)
	for i := had; i < replicas; i++ {
		s.pods = append(s.pods, s.newPod(t, i))
		s.start(t, s.pods[i])
	}
	return s.pods[had:]
}

// start runs a pod at a new address, which the DNS does not know yet.
func (s *statefulSet) start(t *testing.T, p *pod) {
	t.Helper()
	s.lastIP = s.lastIP.Next()
	p.start(t, s.lastIP)
	p.awaitLive(t)
}

// publish lets the names of pods resolve, and waits until they are ready.
func (s *statefulSet) publish(t *testing.T, pods ...*pod) {
	t.Helper()
	for _, p := range pods {
		s.dns.set(p.name+"."+s.nodes.Name+"."+namespace, p.ip)
	}
	for _, p := range pods {
		p.awaitReady(t)
	}
}

// ask runs kvcli as admin, while the service of the clients leads to this pod.
func (s *statefulSet) ask(t *testing.T, through *pod, args ...string) string {
	t.Helper()
	s.dns.set(s.clients.Name+"."+namespace, through.ip)
	return output(t, s.client.kvcli(append([]string{"--certs=/certs", "--timeout=" + patience.String()}, args...)...))
}

// serves insists that the cluster takes a write, and has all earlier ones.
func (s *statefulSet) serves(t *testing.T, through *pod) {
	t.Helper()
	s.writes++
	if sum := s.ask(t, through, "add", "writes", "1", "-o", "raw"); sum != strconv.Itoa(s.writes) {
		t.Fatalf("the counter is %s after %d writes", sum, s.writes)
	}
}

func (s *statefulSet) firstStart(t *testing.T) {
	for _, p := range s.scale(t, int(*s.set.Spec.Replicas)) {
		p.awaitLog(t, "waiting for all nodes")
		if p.passes(t, s.container().ReadinessProbe) {
			t.Fatalf("%s is ready without a cluster", p.name)
		}
	}
	s.publish(t, s.pods...)
	for _, p := range s.pods {
		s.serves(t, p)
	}
	for _, line := range []string{"status", "get writes --out /tmp/writes"} { // kubectl exec
		output(t, s.pods[0].container.kvcli(strings.Fields("--certs=/certs --target="+s.pods[0].ip.String()+":7411 "+line)...))
	}
	// Unlike kvd's clients, curl and etcd's clients verify the name that they dial.
	advertised, _, _ := strings.Cut(s.pods[0].ready(t), ":")
	for _, name := range []string{advertised, "kvd", "kvd.db", "kvd.db.svc", "kvd.db.svc.cluster.local", "localhost"} {
		c := trusting(t, s.certs+"/node", name)
		r, err := c.Get("https://" + s.pods[0].ip.String() + ":7411/readyz")
		check(t, err)
		check(t, r.Body.Close())
		c.CloseIdleConnections()
	}
	if out, err := s.client.kvcli("--timeout=2s", "get", "writes").CombinedOutput(); err == nil {
		t.Errorf("a client without a certificate reads %s", out)
	}
}

func (s *statefulSet) rollingRestart(t *testing.T) {
	for i, p := range slices.Backward(s.pods) {
		other := s.pods[(i+1)%len(s.pods)]
		p.stop(t)
		s.serves(t, other)
		s.start(t, p)
		s.serves(t, other)
		s.publish(t, p)
	}
}

// loseVolume empties the pod that has founded the cluster. It must not found another.
func (s *statefulSet) loseVolume(t *testing.T) {
	s.pods[0].Kill()
	s.pods[0] = s.newPod(t, 0)
	s.start(t, s.pods[0])
	s.publish(t, s.pods[0])
	s.serves(t, s.pods[0])
}

func (s *statefulSet) scaleUp(t *testing.T) {
	added := s.scale(t, 5)
	for _, p := range added { // it joins before anybody can reach it
		await(t, p.name+" has joined", func() bool { return strings.Contains(s.ask(t, s.pods[0], "nodes"), p.name+".") })
	}
	s.publish(t, added...)
	for _, p := range added {
		s.serves(t, p)
	}
}

// outage kills all pods. They come back at each other's addresses, so that old names lead to the wrong nodes.
func (s *statefulSet) outage(t *testing.T) {
	var ips []netip.Addr
	for _, p := range s.pods {
		p.Kill()
		ips = append(ips, p.ip)
	}
	for i, p := range s.pods {
		p.start(t, ips[(i+1)%len(ips)])
		p.awaitLive(t)
	}
	s.publish(t, s.pods...)
	s.serves(t, s.pods[0])
}

func (s *statefulSet) scaleDown(t *testing.T) {
	last := s.pods[len(s.pods)-1]
	s.ask(t, s.pods[0], "decommission", last.name+"."+s.nodes.Name+"."+namespace+".svc:7411")
	if code := last.end(t); code != 0 {
		t.Errorf("%s has ended with %d", last.name, code)
	}
	s.serves(t, s.pods[0])
}

func TestStatefulSet(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		s := newStatefulSet(t)
		s.firstStart(t)
		s.rollingRestart(t)
		s.loseVolume(t)
		s.scaleUp(t)
		s.outage(t)
		s.scaleDown(t)
	})
}

func TestKustomize(t *testing.T) {
	need(t, "kubectl")
	inOwnNetwork(t, func(t *testing.T) { // some builds of kubectl look for a cluster at every command
		c := exec.Command("kubectl", "kustomize", manifestsDir)
		c.Env = []string{"HOME=" + t.TempDir()}
		if image := decodeManifests(t, output(t, c)).container().Image; image != "kvd:local" {
			t.Errorf("the image is %s", image)
		}
	})
}
