package packages

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
)

// awaitPending waits until the scheduler has found no machine for a pod.
func (k *kubelets) awaitPending(t *testing.T) {
	t.Helper()
	k.until(t, "a pod is unschedulable", func() bool {
		var list core.PodList
		check(t, k.call("GET", inNamespace+"/pods", "", &list))
		return slices.ContainsFunc(list.Items, func(p core.Pod) bool {
			return slices.ContainsFunc(p.Status.Conditions, func(c core.PodCondition) bool {
				return c.Reason == core.PodReasonUnschedulable && strings.Contains(c.Message, "anti-affinity")
			})
		})
	})
}

func TestChartDrained(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		k := startKubernetes(t)
		k.run(t, "kubectl delete node m1 m3 m5")
		k.run(t, install)
		k.serves(t, 3)
		cordon := "kubectl taint node m0 node.kubernetes.io/unschedulable:NoSchedule"
		k.run(t, cordon)
		k.run(t, "kubectl delete pod --field-selector spec.nodeName=m0")
		k.awaitPending(t)
		k.run(t, cordon+"-")
		k.serves(t, 3)
	})
}

// TestChartOnOneMachine follows the manual after an installation without sharedMachines.
func TestChartOnOneMachine(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		k := startKubernetes(t)
		k.run(t, "kubectl delete node m1 m2 m3 m4 m5")
		k.run(t, install)
		k.awaitPending(t)
		k.run(t, install+",sharedMachines=true")
		k.run(t, "kubectl delete pod -l app.kubernetes.io/name=kvd")
		// The scheduler does not retry at once when the pod with the rule is gone.
		k.run(t, "kubectl delete pod --field-selector spec.nodeName=")
		k.serves(t, 3)
	})
}

// TestChartUndoesGrowth adds two pods with volumes, of which only one finds a machine and joins.
func TestChartUndoesGrowth(t *testing.T) {
	for nodes, absent := range map[int32]string{1: "m2 m3 m4 m5", 3: "m4 m5"} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			inOwnNetwork(t, func(t *testing.T) {
				k := startKubernetes(t)
				scale := func(n int32) { k.run(t, fmt.Sprint(install, ",replicas=", n)) }
				k.run(t, "kubectl delete node "+absent)
				scale(nodes)
				k.serves(t, nodes)
				scale(nodes + 2)
				k.awaitPending(t)
				k.awaitSet(t, "one pod has joined", func(s apps.StatefulSetStatus) bool { return s.ReadyReplicas == nodes+1 })
				scale(nodes)
				k.serves(t, nodes)
				if list := k.world.ask(t, k.pods["kvd-0"].pod, "nodes", "-o", "jsonl"); strings.Count(list, `"duty":"removed"`) != 1 {
					t.Errorf("one node must have been decommissioned:\n%s", list)
				}
			})
		})
	}
}

// TestChartRenderedForOneNode makes a mistake that the chart cannot see without a cluster.
func TestChartRenderedForOneNode(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		k, file := startKubernetes(t), t.TempDir()+"/all.yaml"
		apply := func(values string) {
			write(t, file, output(t, k.command(strings.Replace(install, "upgrade --install", "template", 1)+values)), 0o644)
			k.run(t, "kubectl apply -f "+file)
		}
		apply("")
		k.serves(t, 3)
		k.awaitRefusal(t, "still a member", func() { apply(",replicas=1") })
		apply("")
		if k.serves(t, 3); len(k.stops) > 0 {
			t.Errorf("the mistake has stopped %v", k.stops)
		}
	})
}
