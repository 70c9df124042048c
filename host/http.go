package host

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kvd-db/kvd/kv"
)

func peerLabel(id kv.NodeID) string { return strconv.FormatUint(uint64(id), 10) }

// loopStuckAfter is after how long without a turn the loop counts as stuck.
const loopStuckAfter = 5 * time.Second

// SetConsole has the admin port serve / and all below /console/. It is called before Start.
func (h *Host) SetConsole(c http.Handler) { h.net.console = c }

// startHTTP serves the admin port: /livez, /readyz, /metrics, the console and, on the loopback interface,
// /debug/pprof.
func startHTTP(h *Host, listener net.Listener) *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { say(w, h.alive()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { say(w, h.ready()) })
	mux.Handle("GET /metrics", promhttp.HandlerFor(h.metrics.registry, promhttp.HandlerOpts{}))
	if c := h.net.console; c != nil {
		mux.Handle("/{$}", c)
		mux.Handle("/console/", c)
	}
	if onLoopback(listener.Addr().String()) {
		mux.Handle("/debug/pprof/", h.profiles())
	}
	s := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 30 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: headerBytesMax}
	d := h.openAdminPort(listener)
	h.group.Go(func() {
		if err := s.Serve(d); !errors.Is(err, http.ErrServerClosed) {
			h.fail(kv.Errorf(kv.Internal, "the admin port %s: %v", listener.Addr(), err))
		}
	})
	return s
}

func say(w http.ResponseWriter, err error) {
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintln(w, err)
		return
	}
	fmt.Fprintln(w, "ok")
}

// alive is nil unless the process should be restarted.
func (h *Host) alive() error {
	select {
	case <-h.failed:
		return h.failure
	default:
	}
	r := h.running.Load()
	if r == nil {
		return nil
	}
	for _, l := range r.loops {
		if since := time.Duration(r.clock.Now() - kv.Instant(l.published.turned.Load())); since > loopStuckAfter {
			return kv.Errorf(kv.Internal, "event loop %d has not turned for %s", l.index, since.Round(time.Millisecond))
		}
	}
	return nil
}

// ready is nil while clients should be sent here, and another node may be stopped.
func (h *Host) ready() error {
	if err := h.alive(); err != nil {
		return err
	}
	r := h.running.Load()
	switch {
	case r == nil:
		return kv.Errorf(kv.Unavailable, "the node is starting, or waits for the others of its cluster")
	case h.draining.Load():
		return errStopping
	case r.disk.health.full.Load():
		return r.diskFull(h.options.Data)
	}
	return h.notReady()
}
