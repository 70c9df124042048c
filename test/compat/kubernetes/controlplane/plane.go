package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/value/encrypt/identity"
	"k8s.io/utils/clock"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// The size of the demonstration.
const (
	pods    = 50
	writers = 4
	kills   = 2
	// updatesBetween is how many updates are acknowledged before a kill, after it, and after the
	// restart.
	updatesBetween = 300
)

// tryMax is the timeout of one attempt. An attempt that times out has an unknown outcome, and is
// retried.
const tryMax = 5 * time.Second

// plane holds a control plane's pod storage and the acknowledged updates of its writers.
type plane struct {
	members *store.Store
	pods    storage.Interface
	close   func()

	updates atomic.Int64
	slowest [writers]time.Duration
	told    [writers][pods]int // last acknowledged counter, by writer and pod
}

// openPlane sets up the storage layer on the given endpoints of members, as an API server does.
func openPlane(members *store.Store, endpoints []string) (*plane, error) {
	scheme := runtime.NewScheme()
	if err := corev1.AddToScheme(scheme); err != nil {
		return nil, err
	}
	codecs, version := serializer.NewCodecFactory(scheme), corev1.SchemeGroupVersion
	info, _ := runtime.SerializerInfoForMediaType(codecs.SupportedMediaTypes(), runtime.ContentTypeProtobuf)
	codec := codecs.CodecForVersions(info.Serializer, codecs.UniversalDeserializer(), version, version)
	client, err := kubernetes.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	versioner := storage.APIObjectVersioner{}
	compactor := etcd3.NewCompactor(client.Client, storagebackend.DefaultCompactInterval, clock.RealClock{}, nil)
	s, err := etcd3.New(client, compactor, codec, func() runtime.Object { return &corev1.Pod{} }, func() runtime.Object { return &corev1.PodList{} },
		"/registry", "/pods", schema.GroupResource{Resource: "pods"}, identity.NewEncryptCheckTransformer(), etcd3.NewDefaultLeaseManagerConfig(),
		etcd3.NewDefaultDecoder(codec, versioner), versioner)
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return &plane{members: members, pods: s, close: func() {
		s.Close()
		compactor.Stop()
		_ = client.Close()
	}}, nil
}

func podName(i int) string { return fmt.Sprintf("pod-%02d", i) }

func podKey(i int) string { return "/pods/default/" + podName(i) }

// number returns a writer's counter in a pod, or 0 if it is not set.
func number(pod *corev1.Pod, writer int) int {
	n, _ := strconv.Atoi(pod.Annotations[writerName(writer)])
	return n
}

func writerName(writer int) string { return fmt.Sprint("writer-", writer) }

// create creates the pods, and checks that creating a duplicate fails.
func (p *plane) create(ctx context.Context) error {
	for i := range pods {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: podName(i), Namespace: "default"}}
		if err := p.pods.Create(ctx, podKey(i), pod, &corev1.Pod{}, 0); err != nil {
			return fmt.Errorf("creating %s: %w", podName(i), err)
		}
	}
	err := p.pods.Create(ctx, podKey(0), &corev1.Pod{}, &corev1.Pod{}, 0)
	if !storage.IsExist(err) && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("creating %s twice: %w", podName(0), err)
	}
	return nil
}

// errLost reports that a pod does not match the acknowledged updates.
var errLost = errors.New("an update was lost")

// update increments the writer's counter in pod i, which other writers may update concurrently. It
// retries until the update is acknowledged.
func (p *plane) update(ctx context.Context, writer, i int) error {
	next, began := p.told[writer][i]+1, time.Now()
	for {
		try, cancel := context.WithTimeout(ctx, tryMax)
		err := p.pods.GuaranteedUpdate(try, podKey(i), &corev1.Pod{}, false, nil, storage.SimpleUpdate(set(writer, next)), nil)
		cancel()
		switch {
		case err == nil:
			p.told[writer][i] = next
			p.updates.Add(1)
			p.slowest[writer] = max(p.slowest[writer], time.Since(began))
			return nil
		case errors.Is(err, errLost):
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// set returns an idempotent update that advances a writer's counter to next.
func set(writer, next int) storage.SimpleUpdateFunc {
	return func(in runtime.Object) (runtime.Object, error) {
		pod := in.(*corev1.Pod)
		switch n := number(pod, writer); n {
		case next: // an earlier attempt succeeded, but its response was lost
		case next - 1:
			if pod.Annotations == nil {
				pod.Annotations = map[string]string{}
			}
			pod.Annotations[writerName(writer)] = strconv.Itoa(next)
		default:
			return nil, fmt.Errorf("%w: %s has the number %d of %s, who was told that it is %d", errLost, pod.Name, n, writerName(writer), next-1)
		}
		return pod, nil
	}
}

// compare lists all pods, checks them against the acknowledged updates, and returns the revision of
// the latest change.
func (p *plane) compare(ctx context.Context) (newest uint64, err error) {
	var list corev1.PodList
	if err := p.pods.GetList(ctx, "/pods/", storage.ListOptions{Predicate: storage.Everything, Recursive: true}, &list); err != nil {
		return 0, fmt.Errorf("listing all pods: %w", err)
	}
	if len(list.Items) != pods {
		return 0, fmt.Errorf("%w: a list has %d pods of %d", errLost, len(list.Items), pods)
	}
	for i := range list.Items {
		pod := &list.Items[i]
		for w := range writers {
			if n := number(pod, w); n != p.told[w][i] {
				return 0, fmt.Errorf("%w: %s has the number %d of %s, who was told that it is %d", errLost, pod.Name, n, writerName(w), p.told[w][i])
			}
		}
		revision, err := p.pods.Versioner().ObjectResourceVersion(pod)
		if err != nil {
			return 0, err
		}
		newest = max(newest, revision)
	}
	return newest, nil
}
