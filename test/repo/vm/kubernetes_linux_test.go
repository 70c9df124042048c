package vm

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	// small fits the chart's pods into the guest.
	small = ",sharedMachines=true,cpu=100m,memory=512Mi,storage.size=2Gi"
	// service is the target of the guest's clients, which reach it through kube-proxy.
	service = "kvd://kvd.db:7411?certs=/mnt/admin"
	kvcli   = "kvcli --timeout 2m --target " + service + " "
)

// TestKubernetes takes one release of the chart through the procedures of the manual. The same
// client keeps writing while the pods change. Each step needs the steps before it.
func TestKubernetes(t *testing.T) {
	if !*enabled {
		t.Skip("`test/repo/vm/test.sh` runs this test")
	}
	p := startKubernetes(t)
	p.run(t, documented(t, "kvd cert ca", "kvd cert node", "kvd cert client", "kubectl create namespace", "kubectl -n db create secret generic kvd-certs"))
	p.run(t, "kubectl label namespace db pod-security.kubernetes.io/enforce=restricted; cp -r admin "+p.g.payload())
	// The clock of a busy guest falls behind, so a later certificate would not be valid there yet.
	p.run(t, "cp -r node renewed; kvd cert node --ca ca --out renewed --renew --lifetime 100d")
	p.joinGuest(t)
	step := func(name string, body func(*testing.T)) {
		if !t.Run(name, body) {
			t.FailNow()
		}
	}
	step("Install", p.testInstall)

	w := newWorkload(t, p.g, service)
	w.pause, w.enough = time.Second, 9 // leave the CPU to the kubelet
	survive := func(name string, change func(*testing.T)) {
		step(name, func(t *testing.T) {
			change(t)
			w.progress(t)
			w.verify(t, w.keyspace)
		})
	}
	w.during(t, func() {
		survive("DeletePod", p.testDeletePod)
		survive("LoseVolume", p.testLoseVolume)
		survive("Rollout", p.testRollout)
		survive("ScaleUp", p.testScaleUp)
		survive("ScaleDown", p.testScaleDown)
		survive("RenewCertificate", p.testRenewCertificate)
	})
	step("Recover", func(t *testing.T) {
		p.testRecover(t)
		w.verify(t, w.keyspace) // the survivor had caught up
	})
	step("OneNodeForEtcd", p.testOneNodeForEtcd)
}

func (p *plane) upgrade(t *testing.T, values string) {
	t.Helper()
	p.run(t, "helm upgrade kvd packaging/helm/kvd --reset-then-reuse-values --timeout 1h --set "+values)
}

// field returns a field of an object, or of a list of objects.
func (p *plane) field(t *testing.T, object, path string) string {
	t.Helper()
	return p.run(t, "kubectl get "+object+" -o jsonpath='{"+path+"}'")
}

// awaitCluster waits until the pods form a healthy cluster, and checks that none was restarted, as
// after a crash or a failed liveness probe.
func (p *plane) awaitCluster(t *testing.T, nodes int) {
	t.Helper()
	p.run(t, documented(t, "kubectl -n db rollout status"))
	for i := range nodes {
		pod := "pod/kvd-" + strconv.Itoa(i)
		p.run(t, "kubectl wait "+pod+" --for create --timeout 1h; kubectl wait "+pod+" --for condition=Ready --timeout 1h")
		p.expect(t, "kubectl get "+pod+" -o jsonpath='{..restartCount}'", "0")
	}
	p.g.until(t, kvcli+"status --strict")
	p.g.expect(t, kvcli+`nodes -o jsonl | grep -c '"liveness":"live".*"duty":"active"'`, strconv.Itoa(nodes))
}

func (p *plane) testInstall(t *testing.T) {
	p.run(t, strings.Replace(documented(t, "helm -n db install"), "REGISTRY/kvd", "localhost/kvd"+small, 1))
	p.awaitCluster(t, 3)
	p.run(t, documented(t, "kubectl -n db exec"))
}

// replace runs a script that deletes a pod, and reports whether its successor has the same volume.
func (p *plane) replace(t *testing.T, pod, script string) (sameVolume bool) {
	t.Helper()
	address, volume := p.field(t, "pod "+pod, ".status.podIP"), p.field(t, "pvc data-"+pod, ".spec.volumeName")
	p.run(t, script)
	p.awaitCluster(t, 3)
	if p.field(t, "pod "+pod, ".status.podIP") == address {
		p.fail(t, "%s still has the address %s", pod, address)
	}
	return p.field(t, "pvc data-"+pod, ".spec.volumeName") == volume
}

func (p *plane) testDeletePod(t *testing.T) {
	if !p.replace(t, "kvd-1", "kubectl delete pod kvd-1") {
		p.fail(t, "the new pod has another volume")
	}
	p.g.expect(t, kvcli+"nodes -o jsonl | wc -l", "3") // no node has joined
}

// testLoseVolume empties the pod that comes first in --join, which must not found a cluster.
func (p *plane) testLoseVolume(t *testing.T) {
	if p.replace(t, "kvd-0", "kubectl delete pvc/data-kvd-0 pod/kvd-0") {
		p.fail(t, "the new pod has the old volume")
	}
	p.g.until(t, kvcli+`nodes -o jsonl | grep '"replaced":true'`)
}

// testRollout sets the cluster's ID and the memory limit. It also starts the backup's pod, whose
// destination is its own temporary directory.
func (p *plane) testRollout(t *testing.T) {
	p.run(t, "kubectl create secret generic kvd-backup --from-literal BACKUP_DESTINATION=/tmp/backup --from-literal BACKUP_KEEP=24h")
	log := p.start(t, `kubectl get statefulset kvd --watch -o jsonpath={.status.readyReplicas}`)
	id := p.g.run(t, kvcli+`status -o json | sed -n 's/^  "cluster_id": "\(.*\)",/\1/p'`)
	p.upgrade(t, "memory=640Mi,backup.enabled=true --set-string clusterID="+id)
	p.awaitCluster(t, 3)
	p.expect(t, "kubectl get pods -l app.kubernetes.io/name=kvd -o jsonpath='{.items[*].spec..limits.memory}'", "640Mi 640Mi 640Mi")
	p.run(t, "kubectl get pod kvd-0 -o yaml | grep -e '--cluster-id=[0-9]'")
	if ready := read(t, log); strings.Trim(ready, "23") != "" || !strings.Contains(ready, "2") {
		p.fail(t, "the numbers of ready pods were %s, want only 3 and 2", ready)
	}
	p.g.until(t, kvcli+"status -o json | grep /tmp/backup")
	p.upgrade(t, "backup.enabled=false")
}

func (p *plane) testScaleUp(t *testing.T) {
	p.upgrade(t, "replicas=4")
	p.awaitCluster(t, 4)
}

func (p *plane) testScaleDown(t *testing.T) {
	p.upgrade(t, "replicas=3")
	p.run(t, "kubectl wait pod/kvd-3 --for delete --timeout 1h; kubectl delete pvc data-kvd-3")
	p.awaitCluster(t, 3)
}

// testRenewCertificate relies on the kubelet to update the files of running pods. An annotation
// makes it do so at once, instead of after a minute.
func (p *plane) testRenewCertificate(t *testing.T) {
	p.run(t, `kubectl create secret generic kvd-certs --from-file=renewed --dry-run=client -o yaml | kubectl replace -f -
		kubectl annotate pods --all renewed=true`)
	for _, pod := range []string{"kvd-0", "kvd-1", "kvd-2"} {
		p.until(t, "kubectl get --raw /api/v1/namespaces/db/pods/"+pod+":7412/proxy/metrics |"+
			` awk '/^kvd_certificate_expires_seconds/ && $2 < 101 * 86400 { found = 1 } END { exit !found }'`)
	}
	p.awaitCluster(t, 3)
}

// testRecover loses the volumes of all pods but the last.
func (p *plane) testRecover(t *testing.T) {
	p.run(t, documented(t, "kubectl -n db scale", "kubectl -n db wait")+"\nkubectl delete pvc data-kvd-0 data-kvd-1")
	// attempt runs the recovery until its pod reaches a phase, and returns the ID after a phrase.
	attempt := func(confirm, phase, phrase string) string {
		if confirm != "" {
			confirm = ", --confirm=" + confirm
		}
		edit := strings.NewReplacer("kvd:local", "localhost/kvd:local", "data-kvd-0", "data-kvd-2", "--certs=/certs]", "--certs=/certs"+confirm+"]")
		p.write(t, "recover.yaml", edit.Replace(read(t, "../../../packaging/kubernetes/recover.yaml")))
		p.run(t, documented(t, "kubectl -n db create -f"))
		p.until(t, "kubectl get pod kvd-recover -o jsonpath='{.status.phase}' | grep -E 'Succeeded|Failed'")
		p.expect(t, "kubectl get pod kvd-recover -o jsonpath='{.status.phase}'", phase)
		report := p.run(t, documented(t, "kubectl -n db logs", "kubectl -n db delete pod"))
		match := regexp.MustCompile(phrase + " ([0-9a-f]{16})").FindStringSubmatch(report)
		if match == nil {
			p.fail(t, "the report lacks %q:\n%s", phrase, report)
		}
		return match[1]
	}
	id := attempt(attempt("", "Failed", "again with --confirm"), "Succeeded", "id is now")
	p.run(t, strings.Replace(documented(t, "helm -n db upgrade"), "NEW_ID", id, 1))
	p.awaitCluster(t, 3)
}

// testOneNodeForEtcd replaces the release with the manual's single node, which has a password.
func (p *plane) testOneNodeForEtcd(t *testing.T) {
	p.run(t, "helm uninstall kvd; kubectl delete pvc --all; printf secret >password\n"+documented(t, "kubectl -n db create secret generic kvd-root"))
	p.run(t, "helm install kvd packaging/helm/kvd --set image.repository=localhost/kvd"+small+" "+strings.TrimSpace(documented(t, "  --set replicas=1")))
	p.run(t, documented(t, "kubectl -n db rollout status"))
	const call = "curl -sS -m 30 http://kvd.db:2379/v3/"
	p.g.until(t, call+`kv/put -d '{"key": "aw=="}' | grep 'user name is empty'`)
	p.g.run(t, `token=$(`+call+`auth/authenticate -f -d '{"name": "root", "password": "secret"}' | sed 's/.*"token":"\([^"]*\).*/\1/')
		`+call+`kv/put -f -H "Authorization: $token" -d '{"key": "aw=="}'`)
	// curl's code 7 means that the connection was refused. kvd's own port would bypass the password.
	p.g.expect(t, "curl -s -m 30 kvd-0.kvd-nodes.db:7411 || echo $?", "7")
}
