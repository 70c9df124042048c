package packages

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// kubelets runs the pods of a control plane as processes, and reports their probes. It works only
// while the test waits in until. It uses the DNS server and the client of a statefulSet.
type kubelets struct {
	*plane
	world   *statefulSet
	secrets secrets
	pods    map[string]*boundPod
	disks   map[string]string // the data directory of each node's latest pod
	down    string            // a pod whose process is kept from running
	stops   []stop
}

type boundPod struct {
	*pod
	uid        types.UID
	status     string    // as last reported
	readySince time.Time // zero while the pod is not ready
	node       bool
	stopping   bool
	waiting    []core.Container // the containers that run after this one
}

// stop records the deletion of a ready node.
type stop struct {
	name    string
	settled time.Duration // how long all nodes had been ready; zero if one was not
}

func startKubernetes(t *testing.T, flags ...string) *kubelets {
	t.Helper()
	k := &kubelets{plane: startAPIServer(t, flags...), world: newStatefulSet(t), pods: map[string]*boundPod{}, disks: map[string]string{}}
	k.secrets = secrets{
		"kvd-certs":  certsSecret(t, k.world.certs+"/node"),
		"kvd-backup": {"BACKUP_DESTINATION": []byte("/tmp/backup"), "BACKUP_KEEP": []byte("7d")},
		"root":       {"password": []byte("secret\n")},
	}
	k.startControllers(t)
	return k
}

func (k *kubelets) until(t *testing.T, what string, done func() bool) {
	t.Helper()
	t.Log(time.Now().Format(time.TimeOnly), "waiting until", what)
	// A rollout restarts up to five nodes, and the controller backs off after each refusal.
	for end := time.Now().Add(3 * patience); ; time.Sleep(300 * time.Millisecond) {
		var list core.PodList
		check(t, k.call("GET", inNamespace+"/pods", "", &list))
		for _, object := range list.Items {
			if object.Spec.NodeName != "" {
				k.sync(t, &object)
			}
		}
		if done() {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("waited in vain until %s\n%s", what, output(t, k.command("kubectl get pods,events")))
		}
	}
}

func (k *kubelets) sync(t *testing.T, object *core.Pod) {
	t.Helper()
	p, path := k.pods[object.Name], inNamespace+"/pods/"+object.Name
	if object.DeletionTimestamp != nil {
		if p != nil && p.Running() {
			k.terminate(p)
		} else {
			delete(k.pods, object.Name)
			_ = k.call("DELETE", path, fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, object.UID), nil) // repeated while it exists
		}
		return
	}
	if p == nil || p.uid != object.UID {
		p = &boundPod{uid: object.UID, node: object.Spec.Subdomain != "", waiting: slices.Concat(object.Spec.InitContainers, object.Spec.Containers)}
		k.pods[object.Name] = p
		k.startNext(t, p, object)
	}
	phase, ready := core.PodRunning, core.ConditionFalse
	switch {
	case p.name == k.down:
		p.Kill()
	case p.Running():
		if !p.node || p.responds(p.spec.ReadinessProbe) {
			ready = core.ConditionTrue
		}
	case object.Spec.RestartPolicy == core.RestartPolicyAlways:
		if !p.State().Exited() { // a node that exits by itself stays down, as in a crash loop
			p.start(t, p.ip)
		}
	case !p.State().Success():
		phase = core.PodFailed
	case len(p.waiting) > 0:
		k.startNext(t, p, object)
	default:
		phase = core.PodSucceeded
	}
	if status := string(phase) + string(ready); status != p.status {
		now := time.Now().Truncate(time.Second)
		if p.status, p.readySince = status, (time.Time{}); ready == core.ConditionTrue {
			p.readySince = now
		}
		check(t, k.call("PATCH", path+"/status", fmt.Sprintf(`{"status": {"phase": %q, "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
			phase, ready, now.Format(time.RFC3339)), nil))
	}
	if p.name == "kvd-0" { // the clients' Service leads to a node that no scaling removes
		k.world.dns.set("kvd."+namespace, p.ip)
	}
}

// startNext starts a pod's next container at a new address.
func (k *kubelets) startNext(t *testing.T, p *boundPod, object *core.Pod) {
	t.Helper()
	p.pod, p.waiting = newPod(t, object, &p.waiting[0], k.secrets), p.waiting[1:]
	k.world.lastIP = k.world.lastIP.Next()
	if p.node {
		data := p.container.root + "/data"
		if old := k.disks[p.name]; old != "" {
			check(t, os.RemoveAll(data))
			check(t, os.Rename(old, data))
		}
		k.disks[p.name] = data
		k.world.dns.set(p.name+"."+object.Spec.Subdomain+"."+namespace, k.world.lastIP)
	}
	p.start(t, k.world.lastIP)
}

// terminate leaves the pod's status as it is, because a probe takes seconds to notice a stop.
func (k *kubelets) terminate(p *boundPod) {
	if p.stopping {
		return
	}
	if p.node && !p.readySince.IsZero() {
		s := stop{p.name, time.Since(p.readySince)}
		for name := range k.disks {
			if other := k.pods[name]; other == nil || other.stopping || other.readySince.IsZero() {
				s.settled = 0
			} else {
				s.settled = min(s.settled, time.Since(other.readySince))
			}
		}
		k.stops = append(k.stops, s)
	}
	p.stopping = true
	_ = p.Signal(syscall.SIGTERM) // it may have just exited
}

// run runs helm or kubectl, which may wait for pods.
func (k *kubelets) run(t *testing.T, line string) {
	t.Helper()
	p := start(t, k.command(line))
	k.until(t, line+" ends", func() bool { return !p.Running() })
	if !p.State().Success() {
		t.Fatalf("%s: %s", line, read(t, p.log))
	}
}

func (k *kubelets) awaitSet(t *testing.T, what string, done func(apps.StatefulSetStatus) bool) {
	t.Helper()
	k.until(t, what, func() bool {
		var set apps.StatefulSet
		check(t, k.call("GET", "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/kvd", "", &set))
		return set.Status.ObservedGeneration == set.Generation && done(set.Status)
	})
}

func (k *kubelets) awaitNodes(t *testing.T, n int32) {
	t.Helper()
	k.awaitSet(t, fmt.Sprint(n, " nodes are updated and available"), func(s apps.StatefulSetStatus) bool {
		return s.Replicas == n && s.UpdatedReplicas == n && s.AvailableReplicas == n
	})
}

// serves waits for n nodes, and checks that each has all earlier writes and takes another.
func (k *kubelets) serves(t *testing.T, n int32) {
	t.Helper()
	k.awaitNodes(t, n)
	for i := range n {
		k.world.serves(t, k.pods[fmt.Sprint("kvd-", i)].pod)
	}
}

// awaitRefusal waits until the controller has tried to delete a pod, and was refused.
func (k *kubelets) awaitRefusal(t *testing.T, reason string, cause func()) {
	t.Helper()
	count := func() int { return strings.Count(read(t, k.controllers.log), reason) }
	before, stops := count(), len(k.stops)
	cause()
	k.until(t, "the controller is refused", func() bool { return count() > before || len(k.stops) > stops })
	if len(k.stops) > stops {
		t.Fatalf("the controller has stopped %v", k.stops[stops:])
	}
}
