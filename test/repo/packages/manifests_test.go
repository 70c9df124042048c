package packages

import (
	"errors"
	"slices"
	"strings"
	"testing"

	admission "k8s.io/api/admissionregistration/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

const (
	manifestsDir      = repository + "/packaging/kubernetes"
	documentSeparator = "\n---\n"
)

type manifests struct {
	set            apps.StatefulSet
	nodes, clients core.Service
	budget         policy.PodDisruptionBudget
}

// readManifests reads the files that the kustomization lists.
func readManifests(t *testing.T) *manifests {
	t.Helper()
	var kustomization struct{ Resources []string }
	check(t, yaml.Unmarshal([]byte(read(t, manifestsDir, "kustomization.yaml")), &kustomization))
	var files []string
	for _, name := range kustomization.Resources {
		files = append(files, read(t, manifestsDir, name))
	}
	return decodeManifests(t, strings.Join(files, documentSeparator))
}

// decodeManifests refuses fields that are unknown, repeated or in another case, as the API server does.
func decodeManifests(t *testing.T, text string) *manifests {
	t.Helper()
	m := &manifests{}
	due := map[string]any{
		"apps/v1 StatefulSet kvd": &m.set, "v1 Service kvd-nodes": &m.nodes, "v1 Service kvd": &m.clients,
		"policy/v1 PodDisruptionBudget kvd": &m.budget,
	}
	for _, name := range []string{"kvd.pod-guard", "kvd.statefulset-guard"} {
		due["admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy "+name] = &admission.ValidatingAdmissionPolicy{}
		due["admissionregistration.k8s.io/v1 ValidatingAdmissionPolicyBinding "+name] = &admission.ValidatingAdmissionPolicyBinding{}
	}
	for document := range strings.SplitSeq(text, documentSeparator) {
		raw, err := yaml.YAMLToJSONStrict([]byte(document))
		check(t, err)
		var head meta.PartialObjectMetadata
		check(t, yaml.Unmarshal(raw, &head))
		name := head.APIVersion + " " + head.Kind + " " + head.Name
		if due[name] == nil {
			t.Fatalf("%s is not expected", name)
		}
		strict, err := json.UnmarshalStrict(raw, due[name])
		check(t, errors.Join(append(strict, err)...))
		delete(due, name)
	}
	for name := range due {
		t.Fatalf("%s is missing", name)
	}
	return m
}

func (m *manifests) container() *core.Container { return &m.set.Spec.Template.Spec.Containers[0] }

// port is the number of a port of the container; 0: it has no such port.
func port(c *core.Container, name intstr.IntOrString) int32 {
	for _, p := range c.Ports {
		if p.Name == name.StrVal {
			return p.ContainerPort
		}
	}
	return 0
}

func TestManifestsFitTogether(t *testing.T) {
	m := readManifests(t)
	pod := m.set.Spec.Template
	selectors := []map[string]string{m.set.Spec.Selector.MatchLabels, m.nodes.Spec.Selector, m.clients.Spec.Selector, m.budget.Spec.Selector.MatchLabels}
	for _, c := range pod.Spec.TopologySpreadConstraints {
		selectors = append(selectors, c.LabelSelector.MatchLabels)
	}
	apart := pod.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0]
	selectors = append(selectors, apart.LabelSelector.MatchLabels)
	for _, s := range selectors {
		if len(s) == 0 || !labels.SelectorFromSet(s).Matches(labels.Set(pod.Labels)) {
			t.Errorf("%v does not select the pods", s)
		}
	}
	for _, p := range append(m.nodes.Spec.Ports, m.clients.Spec.Ports...) {
		if port(m.container(), p.TargetPort) != p.Port {
			t.Errorf("the container does not have the port %+v", p)
		}
	}
	for rule, holds := range map[string]bool{
		"a headless service names the pods":     m.set.Spec.ServiceName == m.nodes.Name && m.nodes.Spec.ClusterIP == core.ClusterIPNone,
		"pods have names before they are ready": m.nodes.Spec.PublishNotReadyAddresses,
		"no pod waits for another":              m.set.Spec.PodManagementPolicy == apps.ParallelPodManagement,
		"no two nodes share a machine":          apart.TopologyKey == core.LabelHostname,
		"one pod is evicted at a time":          m.budget.Spec.MaxUnavailable.IntValue() == 1,
	} {
		if !holds {
			t.Errorf("it must hold that %s", rule)
		}
	}
}

func TestComposeAllowsTemporaryFiles(t *testing.T) {
	var file struct {
		Services map[string]struct{ Volumes []string }
	}
	check(t, yaml.Unmarshal([]byte(read(t, repository, "packaging/compose/compose.yaml")), &file))
	for _, name := range []string{"kvd1", "kvd2", "kvd3"} {
		if !slices.Contains(file.Services[name].Volumes, "/tmp") {
			t.Errorf("%s has a read-only /tmp", name)
		}
	}
}
