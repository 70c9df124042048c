package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// The common names in kubeadm's client certificates.
const (
	apiServerUser   = "kube-apiserver-etcd-client"
	healthCheckUser = "kube-etcd-healthcheck-client"
)

func (p *plane) snapshotFile() string { return filepath.Join(p.dir, "snapshot.db") }

// etcdctls runs etcdctl commands on the first member until one fails.
func (p *plane) etcdctls(ctx context.Context, commands ...string) error {
	for _, c := range commands {
		if _, err := p.etcdctl(ctx, p.hosts[0].clientURL(), c); err != nil {
			return err
		}
	}
	return nil
}

func (p *plane) saveSnapshot(ctx context.Context) error {
	return p.etcdctls(ctx, "snapshot save "+p.snapshotFile())
}

func (p *plane) checkHealth(ctx context.Context) error {
	for _, h := range p.hosts {
		if err := errors.Join(h.probe(ctx, "/livez"), h.probe(ctx, "/readyz")); err != nil {
			return err
		}
	}
	return p.etcdctls(ctx, "endpoint health --cluster", "endpoint status --cluster")
}

// enableAuth shows which grants the API server, health checks and snapshots need.
func (p *plane) enableAuth(ctx context.Context) error {
	if err := inOrder(ctx, p.checkHealth, p.saveSnapshot); err != nil {
		return err
	}
	say("without authentication, health checks and snapshots need no grant")
	if err := p.etcdctls(ctx,
		"user add root:secret", "user grant-role root root",
		"user add "+apiServerUser+" --no-password", "user grant-role "+apiServerUser+" root",
		"user add "+healthCheckUser+" --no-password", "auth enable",
	); err != nil {
		return err
	}
	if err := p.checkHealth(ctx); err != nil {
		return err
	}
	if err := p.saveSnapshot(ctx); err == nil || !strings.Contains(err.Error(), "permission denied") {
		return fmt.Errorf("a snapshot by a user without a role: got %v, want permission denied", err)
	}
	say("with authentication, health checks need a user, and snapshots the role root")
	if err := p.etcdctls(ctx, "--user root:secret user grant-role "+healthCheckUser+" root"); err != nil {
		return err
	}
	return inOrder(ctx, p.saveSnapshot, p.rollOut)
}

// restore replaces the data of all members with the snapshot, and starts the control plane.
func (p *plane) restore(ctx context.Context, flags ...string) error {
	p.stopMembers()
	var cluster []string
	for _, h := range p.hosts {
		cluster = append(cluster, h.name+"="+h.peerURL())
	}
	for _, h := range p.hosts {
		data := h.path("var/lib/etcd")
		if err := os.RemoveAll(data); err != nil {
			return err
		}
		if _, err := output(ctx, append([]string{
			filepath.Join(p.etcdDir, "etcdutl"), "snapshot", "restore", p.snapshotFile(), "--data-dir", data, "--name", h.name,
			"--initial-cluster", strings.Join(cluster, ","), "--initial-advertise-peer-urls", h.peerURL(),
		}, flags...)...); err != nil {
			return err
		}
	}
	return inOrder(ctx, p.startMembers, p.checkMembers, p.startComponents)
}

// wantNumber checks the number in the ConfigMap "marker".
func (p *plane) wantNumber(ctx context.Context, want string) error {
	var c object
	err := p.api.call(ctx, "GET", configMapsPath+"/marker", "", &c)
	if err == nil && c.Data["n"] != want {
		err = fmt.Errorf("the marker is %q, want %q", c.Data["n"], want)
	}
	return err
}

// watchMarker starts a watch of the ConfigMap "marker" after a resource version. next returns its
// next event, and the watch ends with ctx.
func (p *plane) watchMarker(ctx context.Context, version string) (next func() (event, error), _ error) {
	r, err := p.api.open(ctx, "GET", configMapsPath+"?watch=1&fieldSelector=metadata.name=marker&resourceVersion="+version, "")
	events := json.NewDecoder(r)
	return func() (e event, _ error) {
		err := events.Decode(&e)
		return e, err
	}, err
}

// markerVersion sets the number in the ConfigMap "marker", and returns its resource version.
func (p *plane) markerVersion(ctx context.Context, n int) (string, error) {
	var c object
	err := errors.Join(p.createConfigMap(ctx, "marker"), p.setNumber(ctx, "marker", n), p.api.call(ctx, "GET", configMapsPath+"/marker", "", &c))
	return c.Metadata.ResourceVersion, err
}

// backUpAndRestore loses a write by restoring an older snapshot. A client that has seen the write
// must be told to list again.
func (p *plane) backUpAndRestore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	if _, err := p.markerVersion(ctx, 1); err != nil {
		return err
	}
	if err := p.saveSnapshot(ctx); err != nil {
		return err
	}
	lost, err := p.markerVersion(ctx, 2)
	if err != nil {
		return err
	}
	p.stopComponents()
	if err := p.restore(ctx, "--bump-revision", "1000000000", "--mark-compacted"); err != nil {
		return err
	}
	if err := p.wantNumber(ctx, "1"); err != nil {
		return err
	}
	next, err := p.watchMarker(ctx, lost)
	if err != nil {
		return err
	}
	if e, err := next(); err != nil || e.Object.Code != 410 {
		return fmt.Errorf("a watch from the lost version %s: got %+v, %v, want the status 410", lost, e, err)
	}
	say("the snapshot's state is back, and a watch from a lost version is told to list again")
	return p.rollOut(ctx)
}

// returnToEtcd restores a snapshot from kvd into etcd.
func (p *plane) returnToEtcd(ctx context.Context) error {
	if _, err := p.markerVersion(ctx, 3); err != nil {
		return err
	}
	p.stopComponents()
	if err := p.saveSnapshot(ctx); err != nil {
		return err
	}
	p.onKVD = false
	if err := p.restore(ctx); err != nil {
		return err
	}
	if err := p.wantNumber(ctx, "3"); err != nil {
		return err
	}
	return p.rollOut(ctx)
}

// moveInPlace replaces etcd with kvd under a running API server, with a watch open.
func (p *plane) moveInPlace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	version, err := p.markerVersion(ctx, 4)
	if err != nil {
		return err
	}
	next, err := p.watchMarker(ctx, version)
	if err != nil {
		return err
	}
	stopped := time.Now()
	p.stopMembers()
	p.onKVD = true
	if err := inOrder(ctx, p.startMembers, p.checkMembers); err != nil {
		return err
	}
	if err := await(ctx, "a write", func() error { return p.setNumber(ctx, "marker", 5) }); err != nil {
		return err
	}
	outage := time.Since(stopped)
	if e, err := next(); err != nil || e.Type != "MODIFIED" || e.Object.Data["n"] != "5" {
		return fmt.Errorf("the watch across the move: got %+v, %v, want the number 5", e, err)
	}
	say("the API server wrote again %v after etcd was told to stop, and an open watch continued", outage.Round(100*time.Millisecond))
	return p.rollOut(ctx)
}

// separateKeyspaces restarts the members one by one with two more keyspaces, and then the API server
// with overrides for them.
func (p *plane) separateKeyspaces(ctx context.Context) error {
	var events, leases []string
	for _, h := range p.hosts {
		e, l := "https://"+h.ip+":2382", "https://"+h.ip+":2383"
		events, leases = append(events, e), append(leases, l)
		h.flags = []string{"--listen-keyspace-urls=events=" + e + ",leases=" + l}
		stop(syscall.SIGTERM, h.member)
		if err := p.startMembers(ctx); err != nil {
			return err
		}
	}
	p.stopComponents()
	p.apiFlags = []string{"--etcd-servers-overrides=/events#" + strings.Join(events, ";") + ",coordination.k8s.io/leases#" + strings.Join(leases, ";")}
	if err := errors.Join(p.moveResource(ctx, "events", events[0]), p.moveResource(ctx, "leases", leases[0])); err != nil {
		return err
	}
	if err := inOrder(ctx, p.startComponents, p.rollOut); err != nil {
		return err
	}
	for _, k := range []struct{ name, url string }{{"events", events[1]}, {"leases", leases[1]}} {
		list := "get --keys-only --prefix /registry/" + k.name + "/"
		own, err := p.etcdctl(ctx, k.url, list)
		main, failed := p.etcdctl(ctx, p.hosts[0].clientURL(), list)
		if err := errors.Join(err, failed); err != nil {
			return err
		}
		if own == "" || main != "" {
			return fmt.Errorf("the keyspace %s has %q, and the main keyspace has %q", k.name, own, main)
		}
		say("the keyspace %s has %d keys, and the main keyspace has no %[1]s", k.name, len(strings.Fields(own)))
	}
	return nil
}

// moveResource moves a resource into the keyspace of the same name, which is served at url.
func (p *plane) moveResource(ctx context.Context, name, url string) error {
	h, certs, prefix := p.hosts[0], filepath.Join(p.dir, name+"-certs"), "/registry/"+name
	err := errors.Join(os.Mkdir(certs, 0o700), p.saveSnapshot(ctx))
	for from, to := range map[string]string{"ca.crt": "peer-ca.crt", "peer.crt": "tls.crt", "peer.key": "tls.key"} {
		err = errors.Join(err, os.Symlink(h.path("etc/kubernetes/pki/etcd/"+from), filepath.Join(certs, to)))
	}
	if err != nil {
		return err
	}
	_, err = output(ctx, filepath.Join(p.kvdDir, "kvcli"), "--certs", certs, "--target", h.ip+":2380",
		"import", "--etcd-snapshot", p.snapshotFile(), "--keyspace", name, "--revisions", "compact")
	if err != nil {
		return err
	}
	var last string
	for _, command := range []string{"del / " + prefix + "/", "del --from-key " + prefix + "0", "put moved " + prefix + "/ -w fields"} {
		if last, err = p.etcdctl(ctx, url, command); err != nil {
			return err
		}
	}
	_, revision, _ := strings.Cut(last, `"Revision" : `)
	revision, _, _ = strings.Cut(revision, "\n")
	if _, err := p.etcdctl(ctx, url, "compact "+revision); err != nil {
		return err
	}
	return p.etcdctls(ctx, "del --prefix "+prefix+"/")
}
