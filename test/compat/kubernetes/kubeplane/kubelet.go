package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	podsPath        = "/api/v1/namespaces/default/pods"
	deploymentsPath = "/apis/apps/v1/namespaces/default/deployments"
	systemPodsPath  = "/api/v1/namespaces/kube-system/pods"
	replicas        = 12
)

// register creates the host's Node, and the mirror pods from which kubeadm learns the addresses of
// the members and the API servers.
func (p *plane) register(ctx context.Context, h *host) error {
	const pod = `{"metadata":{"name":"%[1]s-%[2]s","labels":{"component":%[1]q,"tier":"control-plane"},
		"annotations":{"kubernetes.io/config.mirror":"1","kubeadm.kubernetes.io/%[1]s.%[3]s":%[4]q}},
		"spec":{"nodeName":%[2]q,"tolerations":[{"operator":"Exists"}],"containers":[{"name":"c","image":"none"}]}}`
	return errors.Join(
		p.api.call(ctx, "POST", "/api/v1/nodes", fmt.Sprintf(`{"metadata":{"name":%q,"annotations":{"kubeadm.alpha.kubernetes.io/cri-socket":"unix:///none.sock"}},
			"status":{"capacity":{"pods":"110","cpu":"4","memory":"8Gi"}}}`, h.name), nil),
		p.api.call(ctx, "POST", systemPodsPath, fmt.Sprintf(pod, "etcd", h.name, "advertise-client-urls", h.clientURL()), nil),
		p.api.call(ctx, "POST", systemPodsPath, fmt.Sprintf(pod, "kube-apiserver", h.name, "advertise-address.endpoint", h.ip+":6443"), nil),
	)
}

// playKubelets reports every node as ready, starts the pods that were scheduled, and removes those
// that are being deleted. Its errors are recorded by the client, and the next round repeats the
// calls.
func (p *plane) playKubelets(ctx context.Context) {
	for _, h := range p.hosts {
		ready := fmt.Sprintf(`{"status":{"conditions":[{"type":"Ready","status":"True","lastHeartbeatTime":%q}]}}`, time.Now().UTC().Format(time.RFC3339))
		_ = p.api.call(ctx, "PATCH", "/api/v1/nodes/"+h.name+"/status", ready, nil)
	}
	var pods object
	_ = p.api.call(ctx, "GET", podsPath, "", &pods)
	for _, pod := range pods.Items {
		switch path := podsPath + "/" + pod.Metadata.Name; {
		case pod.Metadata.DeletionTimestamp != "":
			_ = p.api.call(ctx, "DELETE", path+"?gracePeriodSeconds=0", "", nil)
		case pod.Spec.NodeName != "" && pod.Status.Phase != "Running":
			_ = p.api.call(ctx, "PATCH", path+"/status", `{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}`, nil)
		}
	}
}

// rollOut creates the Deployment or changes its image, and waits until all its pods are new and
// available.
func (p *plane) rollOut(ctx context.Context) error { return p.rollOutWith(ctx, func() {}) }

// rollOutWith is like rollOut, and calls midway once, when some of the pods are new.
func (p *plane) rollOutWith(ctx context.Context, midway func()) error {
	method, path := "PATCH", deploymentsPath+"/web"
	if p.release++; p.release == 1 {
		method, path = "POST", deploymentsPath
	}
	var d object
	if err := p.api.call(ctx, method, path, fmt.Sprintf(`{"metadata":{"name":"web"},"spec":{"replicas":%d,"selector":{"matchLabels":{"app":"web"}},
		"template":{"metadata":{"labels":{"app":"web"}},"spec":{"containers":[{"name":"web","image":"web:%d"}]}}}}`, replicas, p.release), &d); err != nil {
		return err
	}
	generation := d.Metadata.Generation
	err := await(ctx, "the rollout", func() error {
		p.playKubelets(ctx)
		var d object
		if err := errors.Join(p.startComponents(ctx), p.api.call(ctx, "GET", deploymentsPath+"/web", "", &d)); err != nil {
			return err
		}
		s := d.Status
		if s.ObservedGeneration >= generation && s.UpdatedReplicas > 0 {
			midway()
			midway = func() {}
			if s.Replicas == replicas && s.UpdatedReplicas == replicas && s.AvailableReplicas == replicas {
				return nil
			}
		}
		return fmt.Errorf("the status is %+v", s)
	})
	if err == nil {
		say("release %d has rolled out to %d pods", p.release, replicas)
	}
	return err
}
