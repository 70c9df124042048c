package profiles

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
)

func get(page string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	Serve(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/"+page, nil))
	return w
}

func TestPages(t *testing.T) {
	pc, _, _, _ := runtime.Caller(0)
	addresses := fmt.Sprintf("x+0+%#x", pc)
	for page, want := range map[string]string{
		"": "goroutine", "cmdline": os.Args[0], "symbol?" + addresses: "TestPages", "goroutine?debug=2": "TestPages",
		"heap?gc=1&debug=1": "HeapAlloc", "trace?seconds=0.01": " trace\x00",
	} {
		if w := get(page); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%q: status %d, or no %q", page, w.Code, want)
		}
	}
	for _, page := range []string{"heap", "allocs?seconds=0.01", "mutex?seconds=0.01", "profile?seconds=0.01"} {
		if p, err := profile.Parse(get(page).Body); err != nil || strings.Contains(page, "seconds") != (p.DurationNanos > 0) {
			t.Errorf("%s: %v, %v", page, p, err)
		}
	}
	for body, want := range map[string]string{addresses: "TestPages", strings.Repeat("+", symbolBytesMax+1): "at most"} {
		w := httptest.NewRecorder()
		Serve(w, httptest.NewRequest(http.MethodPost, "/debug/pprof/symbol", strings.NewReader(body)))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("posted symbols: %q, want %q", w.Body, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	if err := pprof.StartCPUProfile(io.Discard); err != nil {
		t.Fatal(err)
	}
	defer pprof.StopCPUProfile()
	for page, want := range map[string]int{"none": 404, "heap?seconds=-1": 400, "heap?seconds=1&debug=1": 400, "profile": 500} {
		if w := get(page); w.Code != want {
			t.Errorf("%s: status %d, want %d", page, w.Code, want)
		}
	}
}

var things = pprof.NewProfile("things")

func TestChangeOmitsEarlierSamples(t *testing.T) {
	things.Add(new(int), 0)
	p, err := change(things, func() { things.Add(new(int), 0) })
	if err != nil || len(p.Sample) != 1 || p.Sample[0].Value[0] != 1 {
		t.Errorf("%v, %v", p, err)
	}
}
