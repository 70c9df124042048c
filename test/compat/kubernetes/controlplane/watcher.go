package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/storage"
)

// watcher watches all pods as a controller does, starting before the first pod is created. It
// checks that it receives every change exactly once and in order.
type watcher struct {
	plane    *plane
	pods     map[string]*corev1.Pod // state according to the events so far
	revision uint64                 // revision of the latest event, where the next stream resumes
	changes  int

	last  chan uint64 // receives the final revision
	until uint64      // the value from last; 0 until it arrives
}

// startWatch starts a watcher. ended receives its result when it fails, or when it reaches the
// revision sent on w.last.
func (p *plane) startWatch(ctx context.Context) (w *watcher, ended <-chan error, err error) {
	now, err := p.pods.GetCurrentResourceVersion(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("asking for the store's revision: %w", err)
	}
	w = &watcher{plane: p, pods: map[string]*corev1.Pod{}, revision: now, last: make(chan uint64, 1)}
	end := make(chan error, 1)
	go func() { end <- w.follow(ctx) }()
	return w, end, nil
}

// follow opens a new watch stream whenever the previous stream ends, which happens when its node
// loses the leader.
func (w *watcher) follow(ctx context.Context) error {
	for ctx.Err() == nil {
		options := storage.ListOptions{ResourceVersion: strconv.FormatUint(w.revision, 10), Predicate: storage.Everything, Recursive: true}
		stream, err := w.plane.pods.Watch(ctx, "/pods/", options)
		if err != nil {
			return fmt.Errorf("watching from revision %d: %w", w.revision, err)
		}
		done, err := w.read(ctx, stream)
		stream.Stop()
		if done || err != nil {
			return err
		}
	}
	return fmt.Errorf("the watch came to revision %d of %d: %w", w.revision, w.until, context.Cause(ctx))
}

// read processes the events of one stream until the stream ends or the final revision is reached.
func (w *watcher) read(ctx context.Context, stream watch.Interface) (done bool, err error) {
	for w.until == 0 || w.revision < w.until {
		select {
		case w.until = <-w.last:
		case <-ctx.Done():
			return false, nil
		case e, open := <-stream.ResultChan():
			if !open || e.Type == watch.Error {
				return false, nil
			}
			if err := w.take(e); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

var errWatch = errors.New("the watch has not told all")

// take checks that an event is the next change of its pod: either its creation or a single
// increment.
func (w *watcher) take(e watch.Event) error {
	pod, ok := e.Object.(*corev1.Pod)
	if !ok {
		return fmt.Errorf("the watch told of a %T", e.Object)
	}
	revision, err := w.plane.pods.Versioner().ObjectResourceVersion(pod)
	if err != nil {
		return err
	}
	before, known := w.pods[pod.Name]
	added := 0
	for i := range writers {
		if known {
			added += number(pod, i) - number(before, i)
		}
	}
	switch {
	case revision <= w.revision:
		return fmt.Errorf("%w: after revision %d it told of %d", errWatch, w.revision, revision)
	case known != (e.Type == watch.Modified), known && added != 1:
		return fmt.Errorf("%w: at revision %d %s was %s, and %d updates were done since the change before", errWatch, revision, pod.Name, e.Type, added)
	}
	w.pods[pod.Name], w.revision = pod, revision
	w.changes++
	return nil
}
