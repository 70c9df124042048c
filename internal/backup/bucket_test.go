package backup

import (
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

const inBucket = "s3://bucket/dir"

// bucket is an S3 server in memory.
type bucket struct {
	mu      sync.Mutex
	objects map[string][]byte
	rule    rule
}

// rule returns the status and code with which a bucket refuses an upload, or 0.
type rule func(q *http.Request, used int64) (status int, code string)

func quota(bytes int64, status int, code string) rule {
	return func(q *http.Request, used int64) (int, string) {
		if used+q.ContentLength > bytes {
			return status, code
		}
		return 0, ""
	}
}

// newBucket also returns small, with the bucket's endpoint.
func newBucket(t *testing.T, r rule) (*bucket, Options) {
	b, o := &bucket{objects: map[string][]byte{}, rule: r}, small
	s := httptest.NewServer(b)
	t.Cleanup(s.Close)
	o.Endpoint = s.URL
	return b, o
}

func (b *bucket) setRule(r rule) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rule = r
}

func (b *bucket) names(part string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.objects)), func(name string) bool { return !strings.Contains(name, part) })
}

func (b *bucket) used() (n int64) {
	for _, data := range b.objects {
		n += int64(len(data))
	}
	return n
}

// fill makes the bucket's quota the space that it uses.
func (b *bucket) fill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rule = quota(b.used(), http.StatusForbidden, "QuotaExceeded")
}

func (b *bucket) ServeHTTP(out http.ResponseWriter, q *http.Request) {
	body, err := io.ReadAll(q.Body)
	b.mu.Lock()
	defer b.mu.Unlock()
	name := strings.TrimPrefix(q.URL.Path, "/bucket/")
	stored, exists := b.objects[name]
	etag := fmt.Sprintf(`"%x"`, md5.Sum(stored))
	out.Header().Set("ETag", etag)
	out.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	var status int
	var code string
	if q.Method == http.MethodPut && b.rule != nil {
		status, code = b.rule(q, b.used())
	}
	switch match := q.Header.Get("If-Match"); {
	case err != nil:
	case status != 0:
		out.WriteHeader(status)
		fmt.Fprintf(out, "<Error><Code>%s</Code></Error>", code)
	case exists && q.Header.Get("If-None-Match") != "", match != "" && match != etag:
		out.WriteHeader(http.StatusPreconditionFailed)
	case q.Method == http.MethodPut:
		b.objects[name] = body
	case q.Method == http.MethodDelete:
		delete(b.objects, name)
		out.WriteHeader(http.StatusNoContent)
	case q.URL.Query().Has("location"):
		fmt.Fprint(out, "<LocationConstraint/>")
	case q.URL.RawQuery != "":
		fmt.Fprint(out, "<ListBucketResult>")
		for name, data := range b.objects {
			if strings.HasPrefix(name, q.URL.Query().Get("prefix")) {
				fmt.Fprintf(out, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", name, len(data))
			}
		}
		fmt.Fprint(out, "</ListBucketResult>")
	case exists:
		out.Header().Set("Content-Length", fmt.Sprint(len(stored)))
		_, _ = out.Write(stored)
	default:
		out.WriteHeader(http.StatusNotFound)
	}
}

// follow runs a backup process to the bucket until stop is called.
func (w *world) follow(keep time.Duration, o Options) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	o.Timeout = time.Minute
	go func() {
		done <- Follow(ctx, w.Admin().Router(), inBucket, Schedule{Keep: keep, tick: 20 * time.Millisecond}, o)
	}()
	return func() error { cancel(); return <-done }
}

func TestNoRefusalDiscardsABackup(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.fill("default", 200, strings.Repeat("v", 1000))
	for code, c := range map[string]struct {
		status int
		kind   kv.Kind
	}{
		"XMinioAdminBucketQuotaExceeded": {http.StatusBadRequest, kv.DiskFull},
		"EntityTooLarge":                 {http.StatusRequestEntityTooLarge, kv.Limit},
		"Unknown":                        {http.StatusBadRequest, kv.Invalid},
	} {
		b, o := newBucket(t, func(q *http.Request, _ int64) (int, string) {
			if strings.HasSuffix(q.URL.Path, "-000003.kvb") {
				return c.status, code
			}
			return 0, ""
		})
		refused(t, w.try(inBucket, What{Keyspace: "default"}, o), c.kind, code)
		if left := b.names(".kvb"); len(left) != 3 {
			t.Fatalf("after %s, the bucket has %q", code, left)
		}
		b.setRule(nil)
		must(t, w.try(inBucket, What{Keyspace: "default"}, o))
		must(t, w.restore(inBucket, "default", strings.ToLower(code), o))
		w.has(strings.ToLower(code), w.content("default"))
	}
}

func TestBucketRequiresConditionalWrites(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.create("etcd", client.Revisioned())
	w.revise("etcd", "a", "1")
	for i, allowed := range [][]string{{"If-None-Match", "If-Match"}, {"If-None-Match"}} {
		policy := func(q *http.Request, _ int64) (int, string) {
			if !slices.ContainsFunc(allowed, func(h string) bool { return q.Header.Get(h) != "" }) {
				return http.StatusForbidden, "AccessDenied"
			}
			return 0, ""
		}
		_, single := newBucket(t, policy)
		must(t, w.try(inBucket, What{}, single))
		_, log := newBucket(t, policy)
		must(t, w.follow(0, log)())
		for name, o := range map[string]Options{fmt.Sprint("single", i): single, fmt.Sprint("log", i): log} {
			if must(t, w.restore(inBucket, "etcd", name, o)); w.state(name, 0) != w.state("etcd", 0) {
				t.Errorf("%s has %s", name, w.state(name, 0))
			}
		}
	}
}

func TestFullBucketIsPruned(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	b, o := newBucket(t, nil)
	x := w.attach(inBucket, o)
	for range 30 {
		x.step()
	}
	x.full()
	x.full()
	ready := x.full()
	poll.Until(t, "the log passes the last full backup", func() bool {
		return x.step().UnixMillis() > ready.UnixMillis()+1 && time.Now().UnixMilli() > ready.UnixMillis()+1
	})
	b.fill()
	before := b.names("")
	refused(t, Follow(w.ctx, w.Admin().Router(), inBucket, Schedule{}, o), kv.DiskFull, "quota", "--keep")
	other := newWorld(t, 1)
	refused(t, Follow(w.ctx, other.Admin().Router(), inBucket, Schedule{Keep: time.Millisecond}, o), kv.Exists, "another cluster")
	if after := b.names(""); !slices.Equal(before, after) {
		t.Fatalf("the bucket had %q, and has %q", before, after)
	}
	w.put("default", "last", "write")
	must(t, w.follow(time.Millisecond, o)())
	must(t, w.restore(inBucket, "default", "copy", o))
	w.has("copy", w.content("default"))
}

func TestRefusedFullBackupIsResumed(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	for _, status := range []int{http.StatusRequestEntityTooLarge, http.StatusBadRequest} {
		refusals := make(chan struct{}, 1000)
		b, o := newBucket(t, func(q *http.Request, _ int64) (int, string) {
			if strings.HasSuffix(q.URL.Path, ".kvb") && len(refusals) < 6 {
				refusals <- struct{}{}
				return status, "Refused"
			}
			return 0, ""
		})
		must(t, w.follow(0, o)())
		if plans := b.names(".json"); len(plans) != 1 || len(refusals) != 6 {
			t.Errorf("after %d refusals with %d, the bucket has %q", len(refusals), status, plans)
		}
	}
}
