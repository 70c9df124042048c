package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// api is a client of the API server. It never retries, and records the calls that fail.
type api struct {
	client *http.Client

	mu       sync.Mutex
	calls    int
	slowest  time.Duration
	failures []failure
}

// failure is a call that got no valid response, or a status of 429, or of 500 or above.
type failure struct {
	method string
	sent   time.Time
	err    error
}

// statusError is a response with a status of 300 or above.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

// newAPI returns a client with the credentials of a kubeconfig file that kubeadm has written.
func newAPI(kubeconfig string) (*api, error) {
	text, err := os.ReadFile(kubeconfig)
	if err != nil {
		return nil, err
	}
	data := map[string][]byte{}
	for _, m := range regexp.MustCompile(`([a-z-]+)-data: (\S+)`).FindAllStringSubmatch(string(text), -1) {
		if data[m[1]], err = base64.StdEncoding.DecodeString(m[2]); err != nil {
			return nil, err
		}
	}
	cert, err := tls.X509KeyPair(data["client-certificate"], data["client-key"])
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}}
	config.RootCAs.AppendCertsFromPEM(data["certificate-authority"])
	return &api{client: &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}}}, err
}

// send returns the body of a successful response.
func send(ctx context.Context, c *http.Client, method, url, body string) (io.ReadCloser, error) {
	q, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if q.Header.Set("Content-Type", "application/json"); method == "PATCH" {
		q.Header.Set("Content-Type", "application/merge-patch+json")
	}
	r, err := c.Do(q)
	if err != nil {
		return nil, err
	}
	if r.StatusCode >= 300 {
		defer r.Body.Close()
		text, _ := io.ReadAll(r.Body) // the status is the error
		return nil, &statusError{r.StatusCode, fmt.Sprintf("%s %s: %s: %.500s", method, url, r.Status, bytes.TrimSpace(text))}
	}
	return r.Body, nil
}

// probe makes one of the kubelet's health checks of the host's member.
func (h *host) probe(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second) // as in kubeadm's manifest
	defer cancel()
	body, err := send(ctx, http.DefaultClient, "GET", "http://"+h.local()+":2381"+path, "")
	if err != nil {
		return err
	}
	return body.Close()
}

func (a *api) open(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	return send(ctx, a.client, method, "https://"+subnet+"1:6443"+path, body)
}

// call makes one call, and decodes the response into result unless that is nil.
func (a *api) call(ctx context.Context, method, path, body string, result any) error {
	sent := time.Now()
	r, err := a.open(ctx, method, path, body)
	if err == nil {
		if result != nil {
			err = json.NewDecoder(r).Decode(result)
		}
		_ = r.Close() // the body was only read
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.calls, a.slowest = a.calls+1, max(a.slowest, time.Since(sent))
	if s, ok := err.(*statusError); err != nil && (!ok || s.code >= 500 || s.code == http.StatusTooManyRequests) {
		a.failures = append(a.failures, failure{method, sent, err})
	}
	return err
}

// object has the fields of Kubernetes objects and lists that this program reads.
type object struct {
	Metadata struct {
		Name, ResourceVersion, DeletionTimestamp string
		Generation                               int
	}
	Spec   struct{ NodeName string }
	Status struct {
		Phase                                                            string
		ObservedGeneration, Replicas, UpdatedReplicas, AvailableReplicas int
	}
	Data  map[string]string
	Items []object
}

// event is one event of a watch. Code is set if its type is ERROR.
type event struct {
	Type   string
	Object struct {
		Code int
		Data map[string]string
	}
}

// serverErrors returns how many reads and writes of all clients the API server has answered with a
// status of 500 or above since its start.
func (a *api) serverErrors(ctx context.Context) (reads, writes int, _ error) {
	r, err := a.open(ctx, "GET", "/metrics", "")
	if err != nil {
		return 0, 0, err
	}
	defer r.Close()
	series := regexp.MustCompile(`^apiserver_request_total\{code="5.*verb="(\w+)".*\} (\d+)$`)
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		if m := series.FindStringSubmatch(lines.Text()); m != nil {
			if n, _ := strconv.Atoi(m[2]); m[1] == "GET" || m[1] == "LIST" || m[1] == "WATCH" {
				reads += n
			} else {
				writes += n
			}
		}
	}
	return reads, writes, lines.Err()
}
