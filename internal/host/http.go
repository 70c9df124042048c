package host

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/redact"
	"github.com/kvd-db/kvd/internal/transport/origin"
	"github.com/kvd-db/kvd/kv"
)

func peerLabel(id kv.NodeID) string { return strconv.FormatUint(uint64(id), 10) }

// SetConsole sets the handler for / and /console/ on the admin port. It must be called before
// Start.
func (h *Host) SetConsole(c http.Handler) { h.net.console = c }

// Names returns the host names of this node, some of them with a port.
func (h *Host) Names() []string {
	machine, _ := os.Hostname() // on error, this name is empty
	return []string{machine, h.Address(), h.options.Listen, h.options.Network.AdminListen}
}

// startHTTP serves the admin port: /livez, /readyz, /metrics, the console and, on the loopback
// interface only, /debug/pprof. The first three are public and accept any Host header, because load
// balancers and scrapers use names that the node does not know. The others check the Host header of
// requests without TLS.
func (h *Host) startHTTP(listener net.Listener) *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { writeHealth(w, h.Alive()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) { writeHealth(w, h.Ready()) })
	mux.Handle("GET /metrics", h.metricsHandler())
	if c := h.net.console; c != nil {
		mux.Handle("/{$}", c)
		mux.Handle("/console/", c)
	}
	if origin.OnLoopback(listener.Addr().String()) {
		mux.Handle("/debug/pprof/", h.profiles())
	}
	// Probes and scrapers send a single packet, and give up before these timeouts.
	s := &http.Server{
		Handler:           mux,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    headerBytesMax,
	}
	s.ErrorLog = h.options.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Warn})
	d := h.ports.openAdmin(listener)
	h.group.Go(func() {
		if err := s.Serve(d); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			h.fail(kv.Errorf(kv.Internal, "failed to serve the admin port %s: %v", listener.Addr(), err))
		}
	})
	return s
}

func writeHealth(w http.ResponseWriter, err error) {
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintln(w, redact.Text(err.Error()))
		return
	}
	fmt.Fprintln(w, "ok")
}
