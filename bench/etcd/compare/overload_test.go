package main

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

func TestOpenLoopKeepsOfferingToAServerThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlood(t.Context(), func(ctx context.Context, _ int) error { <-ctx.Done(); return ctx.Err() }, new(atomic.Int64))
		f.openLoop(200)
		f.await(20 * time.Second)
		f.stop()
		// The bounds are nine standard deviations from the means.
		got := f.between(10*time.Second, 20*time.Second)
		if got.arrived < 1600 || got.arrived > 2400 || got.unclear < 1600*attemptsMax || got.unclear > 2400*attemptsMax || got.completed > 0 {
			t.Errorf("%+v, want about 2,000 requests whose attempts all time out", got)
		}
	})
}

func TestAttemptsAreClassified(t *testing.T) {
	for _, c := range []struct {
		err                         error
		takes, least                time.Duration
		completed, refused, unclear int
	}{
		{completed: 1},
		{takes: 2 * attemptDeadline, unclear: attemptsMax},
		{err: kv.Errorf(kv.Unavailable, "busy"), refused: attemptsMax},
		{err: kv.Errorf(kv.Ambiguous, "unknown"), unclear: attemptsMax},
		{err: rpctypes.ErrTooManyRequests, refused: attemptsMax},
		{err: rpctypes.ErrTimeout, unclear: attemptsMax},
		{err: &httpError{status: http.StatusGatewayTimeout}, unclear: attemptsMax},
		{err: &httpError{status: http.StatusServiceUnavailable, retryAfter: time.Second}, least: 4 * time.Second, refused: attemptsMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFlood(t.Context(), func(context.Context, int) error { time.Sleep(c.takes); return c.err }, new(atomic.Int64))
			defer f.stop()
			f.request()
			got := f.between(0, time.Hour)
			if got.completed != c.completed || len(got.refusals) != c.refused || got.unclear != c.unclear || time.Since(f.began) < c.least {
				t.Errorf("%+v: %+v after %v", c, got, time.Since(f.began))
			}
		})
	}
}

func TestServiceIsNormalOnceFirstAttemptsSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		healthy := time.Now().Add(time.Second)
		f := newFlood(t.Context(), func(context.Context, int) error {
			if time.Now().Before(healthy) {
				return errors.New("down")
			}
			time.Sleep(attemptDeadline / 2)
			return nil
		}, new(atomic.Int64))
		defer f.stop()
		f.openLoop(1000)
		if f.normalFrom(time.Second-slotLength) || !f.normalFrom(time.Second) {
			t.Error("service did not become normal after exactly 1 s")
		}
	})
}

func TestHTTPSendsItsDeadlineAndReadsTheAdvice(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("timeout") == "950ms" {
			w.Header().Set("Retry-After", "2")
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	_, err := newHTTPClient(t.Context(), []string{server.Listener.Addr().String()}).call(t.Context(), http.MethodPut, "a/keys/b", nil)
	if advice, refused := refusalOf(err); advice != 2*time.Second || !refused {
		t.Errorf("%v: advice %v, refused %t", err, advice, refused)
	}
}

func TestOverloadRefusesBadFlags(t *testing.T) {
	for _, flags := range []string{
		"-sides postgres", "-rows add", "-sides kvd-http -rows scans", "-multiples 0", "-multiples 1,NaN", "-multiples ,",
		"-quota 0.01", "-capacity -1", "-seconds 1000", "-tls", "-bad-day",
	} {
		if _, err := parse(strings.Fields("-overload dir " + flags)); err == nil {
			t.Errorf("%s was accepted", flags)
		}
	}
}

func TestOverloadIsPublished(t *testing.T) {
	dir := t.TempDir()
	s, err := parse([]string{"-overload", dir, "-sides", "kvd,etcd", "-multiples", "10,1"})
	if err != nil {
		t.Fatal(err)
	}
	all := overloadResults{{subject: "kvd", group: caseSteps, label: "closed", isCapacity: true, offered: 200, completed: 200}}
	for round, completed := range []float64{150, 50, 100} {
		all = append(all,
			overloadResult{subject: "kvd", group: caseSteps, label: "10×", offered: 2000, completed: completed, changes: float64(round), leaseKept: round != 1},
			overloadResult{subject: "etcd", group: casePause, label: "0.7×", recovery: math.Inf(1)})
	}
	if err := all.publish(s, "", io.Discard); err != nil {
		t.Fatal(err)
	}
	page, _ := os.ReadFile(filepath.Join(dir, "overload.md"))
	for _, want := range []string{"| 10× | 2000 | 100 | 0.50 |", "| 2 | LOST |", "| over 15 |"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
	picture, _ := os.ReadFile(filepath.Join(dir, "overload.svg"))
	if err := xml.Unmarshal(picture, new(struct{})); err != nil || strings.Contains(string(picture), "NaN") {
		t.Errorf("%v:\n%s", err, picture)
	}
}
