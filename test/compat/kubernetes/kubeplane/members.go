package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/child"
)

// initFirstHost runs the phases of kubeadm init that need no kubelet.
func (p *plane) initFirstHost(ctx context.Context) error {
	h, err := p.addHost(ctx)
	if err != nil {
		return err
	}
	if p.api, err = newAPI(h.path("etc/kubernetes/super-admin.conf")); err != nil {
		return err
	}
	p.components = map[string]*child.Process{}
	return inOrder(ctx,
		func(ctx context.Context) error { return p.initPhases(ctx, h, "etcd local") },
		p.startMembers, p.startComponents,
		func(ctx context.Context) error { return p.register(ctx, h) },
		func(ctx context.Context) error { return p.initPhases(ctx, h, "upload-config all", "bootstrap-token") },
		p.checkMembers, p.rollOut)
}

// joinHosts lets kubeadm add two members. kubeadm adds a learner, writes its manifest, and then
// retries the promotion until the kubelet has started the member.
func (p *plane) joinHosts(ctx context.Context) error {
	for range 2 {
		h, err := p.addHost(ctx)
		if err != nil {
			return err
		}
		if err := p.register(ctx, h); err != nil {
			return err
		}
		joined := make(chan error, 1)
		waiting, cancel := context.WithCancel(ctx)
		go func() {
			defer cancel()
			joined <- p.kubeadm(ctx, h, "join phase etcd-join --config /join.yaml")
		}()
		if err := await(waiting, "the manifest", func() error { return p.startMember(h) }); err != nil {
			return errors.Join(<-joined, err)
		}
		if err := <-joined; err != nil {
			return err
		}
		if err := p.checkMembers(ctx); err != nil {
			return err
		}
	}
	return nil
}

// checkMembers checks that the member list has exactly the hosts, as voters.
func (p *plane) checkMembers(ctx context.Context) error {
	out, err := p.etcdctl(ctx, p.hosts[0].clientURL(), "member list")
	if err != nil {
		return err
	}
	var got, want []string
	for line := range strings.SplitSeq(out, "\n") {
		_, rest, _ := strings.Cut(line, ", ")
		got = append(got, rest)
	}
	for _, h := range p.hosts {
		want = append(want, fmt.Sprintf("started, %s, %s, %s, false", h.name, h.peerURL(), h.clientURL()))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		return fmt.Errorf("the members are %q, want %q", got, want)
	}
	say("voting members with their names and URLs: %d", len(got))
	return nil
}

// resetHosts lets kubeadm remove all members but the first. kubeadm deletes a member's data as soon
// as the removal has succeeded. The third member is left to exit by itself, and the second is
// killed at that moment.
func (p *plane) resetHosts(ctx context.Context) error {
	for len(p.hosts) > 1 {
		h := p.hosts[len(p.hosts)-1]
		if err := p.kubeadm(ctx, h, "reset phase remove-etcd-member"); err != nil {
			return err
		}
		if p.hosts = p.hosts[:len(p.hosts)-1]; len(p.hosts) == 1 {
			stop(syscall.SIGKILL, h.member)
		}
		if err := p.checkMembers(ctx); err != nil { // kubeadm only warns if the removal fails
			return err
		}
		select {
		case <-h.member.Ended():
			say("the member on %s has ended: %v", h.name, h.member.State())
		case <-time.After(time.Minute):
			return fmt.Errorf("the member on %s still runs a minute after its removal", h.name)
		}
		if err := p.api.call(ctx, "DELETE", systemPodsPath+"/etcd-"+h.name+"?gracePeriodSeconds=0", "", nil); err != nil {
			return err
		}
	}
	return p.rollOut(ctx)
}
