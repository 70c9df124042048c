package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/client-go/tools/cache"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// apiServer serves an informer from the storage layer. While it is stopped it refuses connections,
// so the informer keeps its resource version, and later resumes its watch there.
type apiServer struct {
	mu      sync.Mutex
	pods    storage.Interface // nil while stopped
	running context.Context
}

// start serves the pods of p until stop is called.
func (a *apiServer) start(ctx context.Context, p *plane) (stop func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	a.pods, a.running = p.pods, ctx
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pods = nil
		cancel()
	}
}

func (a *apiServer) List(metav1.ListOptions) (runtime.Object, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pods == nil {
		return nil, syscall.ECONNREFUSED
	}
	list := &corev1.PodList{}
	return list, a.pods.GetList(a.running, "/pods/", storage.ListOptions{Predicate: storage.Everything, Recursive: true}, list)
}

func (a *apiServer) Watch(o metav1.ListOptions) (watch.Interface, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pods == nil {
		return nil, syscall.ECONNREFUSED
	}
	return a.pods.Watch(a.running, "/pods/", storage.ListOptions{ResourceVersion: o.ResourceVersion, Predicate: storage.Everything, Recursive: true})
}

// IsWatchListSemanticsUnSupported makes the informer list first, and then watch.
func (a *apiServer) IsWatchListSemanticsUnSupported() bool { return true }

// updateAndAwait updates the first pod, and waits until the informer has that update.
func updateAndAwait(t *testing.T, p *plane, informer cache.SharedInformer) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, p.update(ctx, 0, 0))
	if !cache.WaitForCacheSync(ctx.Done(), func() bool {
		pod, ok, _ := informer.GetStore().GetByKey("default/" + podName(0))
		return ok && number(pod.(*corev1.Pod), 0) == p.told[0][0]
	}) {
		t.Fatalf("the informer missed update %d, and is at version %s", p.told[0][0], informer.LastSyncResourceVersion())
	}
}

// movePods runs the manual's commands.
func movePods(t *testing.T, members *store.Store) {
	t.Helper()
	manual, err := os.ReadFile("../../../../docs/etcd/kubernetes.md")
	must(t, err)
	commands := regexp.MustCompile("```sh\n([^`]*kvcli import[^`]*)```").FindSubmatch(manual)
	if commands == nil {
		t.Fatal("the manual has no commands that move a resource")
	}
	etcdctl, err := store.Etcdctl(t.Context())
	must(t, err)
	kvcli, err := store.Kvcli(t.Context())
	must(t, err)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", string(commands[1]))
	cmd.Dir = t.TempDir()
	cmd.Env = []string{
		"PATH=" + filepath.Dir(etcdctl) + ":" + filepath.Dir(kvcli) + ":" + os.Getenv("PATH"), "KVD_TARGET=" + members.Members[0].Peer(),
		"OLD=" + members.Endpoints()[0], "NEW=" + members.Space(0)[0], "NAME=space0", "PREFIX=/registry/pods/",
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the manual's commands failed: %v\n%s", err, out)
	}
}

// otherKeys returns the keys of a keyspace that are not pods, and the number of its pods.
func otherKeys(t *testing.T, c *clientv3.Client) (others string, podCount int) {
	t.Helper()
	all, err := c.Get(t.Context(), "", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	must(t, err)
	for _, row := range all.Kvs {
		if key := string(row.Key); strings.HasPrefix(key, "/registry/pods/") {
			podCount++
		} else {
			others += key + " "
		}
	}
	return strings.TrimSpace(others), podCount
}

func TestInformerFollowsPodsToTheirOwnKeyspace(t *testing.T) {
	ctx := t.Context()
	members, err := store.Start(ctx, store.Options{Kind: store.KVD, Dir: t.TempDir(), Spaces: 1})
	must(t, err)
	defer members.Stop()
	original, err := store.Open(members.Endpoints()...)
	must(t, err)
	defer original.Close()
	const neighbors = "/registry/configmaps/a /registry/podtemplates/a /registry/secrets/a"
	for key := range strings.FieldsSeq(neighbors) {
		_, err := original.Put(ctx, key, "private")
		must(t, err)
	}
	before, err := openPlane(members, members.Endpoints())
	must(t, err)
	defer before.close()
	must(t, before.create(ctx))

	api := &apiServer{}
	stop := api.start(ctx, before)
	informer := cache.NewSharedInformer(api, &corev1.Pod{}, 0)
	go informer.RunWithContext(ctx)
	updateAndAwait(t, before, informer)
	updateAndAwait(t, before, informer) // the informer has listed, so this one arrives through its watch
	stop()

	movePods(t, members)
	after, err := openPlane(members, members.Space(0))
	must(t, err)
	defer after.close()
	after.told = before.told
	defer api.start(ctx, after)()
	updateAndAwait(t, after, informer)
	updateAndAwait(t, after, informer)
	_, err = after.compare(ctx)
	must(t, err)

	copied, err := store.Open(members.Space(0)...)
	must(t, err)
	defer copied.Close()
	if others, n := otherKeys(t, original); others != neighbors || n != 0 {
		t.Errorf("the main keyspace has %d pods, and %s", n, others)
	}
	if others, n := otherKeys(t, copied); others != "moved" || n != pods {
		t.Errorf("the new keyspace has %d pods, and %s", n, others)
	}
	moved, err := copied.Get(ctx, "moved")
	must(t, err)
	if _, err := copied.Get(ctx, "/registry/secrets/a", clientv3.WithRev(moved.Kvs[0].ModRevision-1)); err == nil {
		t.Error("the new keyspace still has the history of the other resources")
	}
}
