// Package profiles serves the routes and parameters of net/http/pprof. Importing that package would
// also publish them on the default mux of every program that embeds a node.
package profiles

import (
	"bytes"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"
)

const (
	// sendTimeout is the time for sending a response after its measurement has ended.
	sendTimeout = 30 * time.Second
	// symbolBytesMax admits more addresses than a profile has.
	symbolBytesMax = 4 << 20
)

// Serve responds to a request below /debug/pprof/.
func Serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	switch name := strings.TrimPrefix(r.URL.Path, "/debug/pprof/"); name {
	case "":
		index(w)
	case "cmdline":
		fmt.Fprint(w, strings.Join(os.Args, "\x00"))
	case "symbol":
		symbols(w, r)
	case "profile":
		record(w, r, name, duration(r, 30*time.Second), pprof.StartCPUProfile, pprof.StopCPUProfile)
	case "trace":
		record(w, r, name, duration(r, time.Second), trace.Start, trace.Stop)
	default:
		named(w, r, name)
	}
}

func refuse(w http.ResponseWriter, status int, why string) {
	w.Header().Del("Content-Disposition")
	w.Header().Set("X-Go-Pprof", "1") // makes go tool pprof print the text
	http.Error(w, why, status)
}

func asFile(w http.ResponseWriter, name string) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", "attachment; filename="+strconv.Quote(name))
}

// duration returns the parameter "seconds" if it is positive.
func duration(r *http.Request, otherwise time.Duration) time.Duration {
	if d, err := time.ParseDuration(r.FormValue("seconds") + "s"); err == nil && d > 0 {
		return d
	}
	return otherwise
}

// wait lets a measurement run for d, which may exceed the server's write timeout, or until the client leaves.
func wait(w http.ResponseWriter, r *http.Request, d time.Duration) {
	// Fails if the client has left.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(d).Add(sendTimeout))
	select {
	case <-r.Context().Done():
	case <-time.After(d):
	}
}

func index(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprintln(w, "<!doctype html><title>/debug/pprof/</title><ul>")
	for _, p := range pprof.Profiles() {
		fmt.Fprintf(w, "<li><a href=\"./%s?debug=1\">%s</a> (%d)\n",
			url.PathEscape(p.Name()), html.EscapeString(p.Name()), p.Count())
	}
	for _, page := range []string{"goroutine?debug=2", "cmdline", "profile", "symbol", "trace"} {
		fmt.Fprintf(w, "<li><a href=%q>%[1]s</a>\n", page)
	}
	fmt.Fprintln(w, "</ul>")
}

// symbols names the functions at the addresses in the query or the posted body, which "+" separates.
func symbols(w http.ResponseWriter, r *http.Request) {
	addresses := r.URL.RawQuery
	if r.Method == http.MethodPost {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, symbolBytesMax))
		if err != nil {
			refuse(w, http.StatusBadRequest, fmt.Sprintf("cannot read the addresses: %v; send at most %d bytes",
				err, symbolBytesMax))
			return
		}
		addresses = string(body)
	}
	fmt.Fprintln(w, "num_symbols: 1") // any positive number means that the program has symbols
	for address := range strings.SplitSeq(addresses, "+") {
		pc, err := strconv.ParseUint(address, 0, 64)
		if f := runtime.FuncForPC(uintptr(pc)); err == nil && f != nil {
			fmt.Fprintf(w, "%#x %s\n", pc, f.Name())
		}
	}
}

// record streams a measurement of which the process can run only one at a time.
func record(
	w http.ResponseWriter, r *http.Request, name string, d time.Duration, start func(io.Writer) error, stop func(),
) {
	asFile(w, name)
	if err := start(w); err != nil {
		refuse(w, http.StatusInternalServerError, fmt.Sprintf("cannot start the %s: %v; try again later", name, err))
		return
	}
	defer stop()
	wait(w, r, d)
}

// named sends one of the profiles that the process keeps or, with "seconds", its change during that time.
func named(w http.ResponseWriter, r *http.Request, name string) {
	debug, _ := strconv.Atoi(r.FormValue("debug"))
	switch p, d := pprof.Lookup(name), duration(r, 0); {
	case p == nil:
		refuse(w, http.StatusNotFound, "unknown profile; /debug/pprof/ lists them")
	case r.FormValue("seconds") == "":
		if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 && name == "heap" {
			runtime.GC()
		}
		if debug == 0 {
			asFile(w, name)
		}
		_ = p.WriteTo(w, debug) // fails if the client has left
	case d == 0 || debug != 0:
		refuse(w, http.StatusBadRequest, "seconds must be a positive number, and cannot be combined with debug")
	default:
		delta, err := change(p, func() { wait(w, r, d) })
		if err != nil {
			refuse(w, http.StatusInternalServerError, fmt.Sprintf("cannot compare the profiles: %v; omit seconds", err))
			return
		}
		asFile(w, name+"-delta")
		_ = delta.Write(w) // fails if the client has left
	}
}

// change returns what is added to p while during runs.
func change(p *pprof.Profile, during func()) (*profile.Profile, error) {
	var first, last bytes.Buffer
	_ = p.WriteTo(&first, 0) // a buffer accepts every write
	during()
	_ = p.WriteTo(&last, 0)
	before, errBefore := profile.Parse(&first)
	after, errAfter := profile.Parse(&last)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return nil, err
	}
	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{after, before})
	if err == nil {
		delta.TimeNanos = after.TimeNanos
		delta.DurationNanos = after.TimeNanos - before.TimeNanos
	}
	return delta, err
}
