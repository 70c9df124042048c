package packages

import (
	"slices"
	"strings"
	"testing"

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
		k.run(t, "kubectl delete pod --field-selector spec.nodeName=m0")
		k.run(t, "kubectl delete pod --field-selector spec.nodeName=")
		k.serves(t, 3)
	})
}
