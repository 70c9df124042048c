package packages

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
)

const (
	chartDir = repository + "/packaging/helm/kvd"
	// minReady replaces the default of minReadySeconds, to save time.
	minReady = 3 * time.Second
	install  = "helm upgrade --install kvd " + chartDir + " --set minReadySeconds=3"
	restart  = "kubectl rollout restart statefulset kvd"
)

func TestChartValues(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		p, dir := startAPIServer(t), t.TempDir()
		output(t, p.command(repository+"/packaging/helm/manifests.sh "+dir))
		files, err := os.ReadDir(dir)
		check(t, err)
		for _, f := range files {
			if read(t, dir, f.Name()) != read(t, manifestsDir, f.Name()) {
				t.Errorf("%s differs from the chart: run packaging/helm/manifests.sh", f.Name())
			}
		}
		output(t, p.command("kubectl apply -f testdata/definitions.yaml"))
		output(t, p.command("kubectl wait --for condition=established crd --all"))
		for _, values := range []string{"", "--set replicas=1,tls.enabled=false,backup.enabled=true", "-f testdata/values.yaml"} {
			output(t, p.command("helm lint --strict "+chartDir+" "+values))
			write(t, dir+"/all.yaml", output(t, p.command("helm template shop "+chartDir+" "+values)), 0o644)
			output(t, p.command("kubectl create --dry-run=server --validate=strict --warnings-as-errors -f "+dir+"/all.yaml"))
		}
		for _, want := range []string{"--memory-limit=576MiB", "--cluster-version-max=11", "alert: KvdClusterDown", "kvd_build_info, job", "- shop-kvd.db.svc\n", "--sole-writer", "--cluster-id=15234567890123456789\n"} {
			if !strings.Contains(read(t, dir, "all.yaml"), want) {
				t.Errorf("with all values set, the manifests lack %q", want)
			}
		}
		for text, want := range map[string]int{
			`team: "42"`: 2, "serviceAccountName: database": 2, // the nodes and the backup
			"topologyKey: kubernetes.io/hostname": 3, // the given affinity, the chart's, and the spread
			"Prune=false":                         5, // the policies, their bindings and the budget
		} {
			if got := strings.Count(read(t, dir, "all.yaml"), text); got != want {
				t.Errorf("the manifests have %q %d times, want %d", text, got, want)
			}
		}
		for values, reason := range map[string]string{
			"replicas=2":                     "survive no failure",
			"replicaCount=1":                 "replicaCount",
			"memory=1.5G":                    "memory",
			"etcd.passwordSecret=root":       "set etcd.enabled",
			"tls.enabled=false,tls.secret=a": "set tls.enabled",

			`podLabels.app\.kubernetes\.io/name=a`:                         "selects the nodes",
			"fullnameOverride=" + strings.Repeat("a", 53):                  "52 characters",
			"etcd.enabled=true,etcd.passwordSecret=root,tls.enabled=false": "bypass",
		} {
			p.refuses(t, install+","+values, reason)
		}
		for _, sole := range []string{"false", "true", "false"} { // the strategy's defaults must not get in the way
			output(t, p.command(install+",backup.enabled=true,backup.soleWriter="+sole))
		}

		// A parent chart has two clusters, and is installed in two namespaces.
		parent := t.TempDir()
		write(t, parent+"/Chart.yaml", "apiVersion: v2\nname: parent\nversion: 1.0.0\ndependencies: [{name: kvd, version: '*'}, {name: kvd, version: '*', alias: etcd}]", 0o644)
		output(t, p.command("helm package "+chartDir+" -d "+parent+"/charts"))
		for _, in := range []string{namespace, "default"} {
			output(t, p.command("helm install shop "+parent+" --set global.a=b,etcd.enabled=true -n "+in))
			output(t, p.command("kubectl get statefulset shop-kvd shop-etcd -n "+in))
		}
	})
}

// fail takes kvd-0 down, which a rollout reaches last.
func (k *kubelets) fail(t *testing.T) {
	t.Helper()
	k.down, k.stops = "kvd-0", nil
	k.awaitSet(t, "kvd-0 is down", func(s apps.StatefulSetStatus) bool { return s.ReadyReplicas == s.Replicas-1 })
}

// guardedRollout restarts three nodes while one is down. Before each stop, all nodes must have been
// ready for longer than settled.
func (k *kubelets) guardedRollout(t *testing.T, settled time.Duration, meanwhile func()) {
	t.Helper()
	k.fail(t)
	k.awaitRefusal(t, "denied request: waiting", func() { k.run(t, restart) })
	meanwhile()
	k.world.serves(t, k.pods["kvd-1"].pod)
	k.down = ""
	k.serves(t, 3)
	if len(k.stops) < 2 || slices.ContainsFunc(k.stops, func(s stop) bool { return s.settled <= settled }) {
		t.Fatalf("the stops were %+v", k.stops)
	}
}

// TestChartRollouts starts from the manifests of release 0.3.0.
func TestChartRollouts(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		k, old := startKubernetes(t), t.TempDir()
		shell(t, repository, "git archive 608f577:packaging/kubernetes | tar x -C "+old)
		apply := func(dir string) {
			text := output(t, k.command("kubectl kustomize "+dir))
			file := filepath.Join(t.TempDir(), "all.yaml")
			write(t, file, strings.Replace(text, "minReadySeconds: 30", fmt.Sprint("minReadySeconds: ", minReady.Seconds()), 1), 0o644)
			k.run(t, "kubectl apply -f "+file)
		}
		apply(old)
		k.serves(t, 3)
		k.fail(t)
		k.run(t, restart)
		k.until(t, "the unguarded controller stops a second pod", func() bool { return len(k.stops) > 0 })
		k.down = ""
		k.serves(t, 3)

		k.run(t, "kubectl apply -f "+manifestsDir+"/rollout-guard.yaml")
		apply(manifestsDir)
		k.serves(t, 3)
		k.stops = nil
		k.run(t, install+" --take-ownership --server-side=false")
		k.run(t, "kubectl delete -f "+manifestsDir+"/rollout-guard.yaml")
		if k.serves(t, 3); len(k.stops) > 0 {
			t.Errorf("the move to the chart has restarted %v", k.stops)
		}

		// An update that cannot start stops at its first pod, and can be undone.
		k.run(t, install+",extraArgs={--no-such-flag}")
		k.awaitSet(t, "one pod is updated", func(s apps.StatefulSetStatus) bool { return s.UpdatedReplicas == 1 })
		k.run(t, "helm rollback kvd")
		if k.serves(t, 3); len(k.stops) != 1 {
			t.Errorf("a bad update has stopped %v", k.stops)
		}

		// A majority starts from cold without the first pod.
		k.run(t, "kubectl scale statefulset kvd --replicas=0")
		k.awaitNodes(t, 0)
		k.run(t, "helm uninstall kvd")
		k.down = "kvd-0"
		k.run(t, install)
		k.awaitSet(t, "two nodes are ready", func(s apps.StatefulSetStatus) bool { return s.ReadyReplicas == 2 })
		k.guardedRollout(t, minReady, func() { k.run(t, "kubectl delete pod kvd-0") })

		// After all bindings were deleted, the API server may no longer see StatefulSets.
		k.run(t, "kubectl delete validatingadmissionpolicybindings --all")
		k.run(t, "helm uninstall kvd")
		k.until(t, "the pods are gone", func() bool { return len(k.pods) == 0 })
		apply(manifestsDir)
		k.serves(t, 3)
		k.guardedRollout(t, 0, func() {})
	})
}

// checkPassword calls the etcd port of a node without a client certificate.
func (k *kubelets) checkPassword(t *testing.T, scheme, name string) {
	t.Helper()
	c := trusting(t, k.world.certs+"/node", "kvd")
	defer c.CloseIdleConnections()
	url := fmt.Sprintf("%s://%s:2379/v3/", scheme, k.pods[name].ip)
	const put = `{"key": "aw=="}`
	if err := callJSON(c, "POST", url+"kv/put", "", put, nil); err == nil || !strings.Contains(err.Error(), "user name is empty") {
		t.Errorf("a put without the password: %v", err)
	}
	var r struct{ Token string }
	check(t, callJSON(c, "POST", url+"auth/authenticate", "", `{"name": "root", "password": "secret"}`, &r))
	check(t, callJSON(c, "POST", url+"kv/put", r.Token, put, nil))
	// The member list has this name if the port listens on all addresses, which it cannot do here.
	k.pods[name].awaitLog(t, "ready listen="+name+".kvd-nodes.db.svc:")
}

const installWithEtcd = install + ",etcd.enabled=true,etcd.passwordSecret=root"

func TestChartScales(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		k := startKubernetes(t)
		k.run(t, installWithEtcd+",replicas=1,tls.enabled=false")
		k.awaitNodes(t, 1)
		k.checkPassword(t, "http", "kvd-0")
		if conn, err := net.Dial("tcp", k.pods["kvd-0"].ip.String()+":7411"); err == nil {
			conn.Close()
			t.Error("kvd's own port bypasses the password")
		}
		k.run(t, installWithEtcd+",replicas=1")
		k.serves(t, 1)

		k.fail(t)
		k.run(t, installWithEtcd)
		for _, name := range []string{"kvd-1", "kvd-2"} {
			k.until(t, name+" waits for kvd-0", func() bool {
				return k.pods[name] != nil && strings.Contains(read(t, k.pods[name].log), "missing: kvd-0.kvd-nodes.db.svc:7411: ")
			})
		}
		k.down = ""
		k.serves(t, 3)
		k.checkPassword(t, "https", "kvd-2")
		k.refuses(t, installWithEtcd+",replicas=1", "cannot shrink below three")

		k.stops = nil
		k.run(t, installWithEtcd+",replicas=5")
		k.serves(t, 5)
		k.run(t, installWithEtcd+",backup.enabled=true")
		k.serves(t, 3)
		if slices.ContainsFunc(k.stops, func(s stop) bool { return s.name < "kvd-3" }) {
			t.Errorf("scaling has stopped %v", k.stops)
		}
		first := k.pods["kvd-0"].pod
		if nodes := k.world.ask(t, first, "nodes", "-o", "jsonl"); strings.Count(nodes, `"duty":"removed"`) != 2 {
			t.Errorf("two nodes must have been decommissioned:\n%s", nodes)
		}
		k.until(t, "the status shows the backup", func() bool { return strings.Contains(k.world.ask(t, first, "status"), "/tmp/backup") })
	})
}

// TestChartInZones also scales down without Helm's hook, as tools do that only render a chart.
func TestChartInZones(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		k := startKubernetes(t, "--feature-gates=PodTopologyLabelsAdmission=true")
		k.run(t, installWithEtcd+",replicas=5,zones.required=true,zones.locality=true,zones.preferLeaders={z0}")
		k.serves(t, 5)
		k.checkPassword(t, "https", "kvd-4")
		first := k.pods["kvd-0"].pod
		nodes := k.world.ask(t, first, "nodes")
		for zone := range 3 {
			if n := strings.Count(nodes, fmt.Sprint("zone=z", zone)); n < 1 || n > 2 {
				t.Errorf("zone %d has %d nodes:\n%s", zone, n, nodes)
			}
		}
		k.awaitRefusal(t, "still a member", func() { k.run(t, "kubectl scale statefulset kvd --replicas=4") })
		k.world.ask(t, first, "decommission", "kvd-4.kvd-nodes.db.svc:7411")
		k.serves(t, 4)
		k.run(t, "helm uninstall kvd")
		k.refuses(t, installWithEtcd, "data-kvd-3 belongs to a node")
	})
}

// TestChartScaledByKubectl checks that pods beside a single node never found clusters of their own.
func TestChartScaledByKubectl(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		k := startKubernetes(t)
		apply := func(values string) {
			file := filepath.Join(t.TempDir(), "all.yaml")
			write(t, file, output(t, k.command(strings.Replace(installWithEtcd, "upgrade --install", "template", 1)+values)), 0o644)
			k.run(t, "kubectl apply -f "+file)
		}
		apply(",replicas=1,tls.enabled=false")
		k.awaitNodes(t, 1)
		k.fail(t) // the pods of this test share one loopback interface
		k.run(t, "kubectl scale statefulset kvd --replicas=2")
		k.until(t, "kvd-1 waits", func() bool {
			return k.pods["kvd-1"] != nil && strings.Contains(read(t, k.pods["kvd-1"].log), "missing: 127.0.1.1:7411: ")
		})

		apply(",replicas=1")
		k.until(t, "kvd-1 is gone", func() bool { return k.pods["kvd-1"] == nil })
		k.down = ""
		k.serves(t, 1)
		k.run(t, "kubectl scale statefulset kvd --replicas=3")
		k.serves(t, 3)
	})
}
