package backup

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var weedProgram = os.Getenv("KVD_TEST_WEED")

// The bucket "backups" needs a signature. The bucket "open" does not, so a proxy can alter requests.
const weedUsers = `{"identities": [
	{"name": "kvd", "credentials": [{"accessKey": "YOUR_KEY", "secretKey": "YOUR_SECRET"}], "actions": ["Read", "Write", "List"]},
	{"name": "anonymous", "actions": ["Read:open", "Write:open", "List:open"]}]}`

// weed is a SeaweedFS server on loopback.
type weed struct {
	url, filer, dir string
	args            []string
	process         *child.Process
}

// startWeed starts a server, and points the S3 settings of the test's environment at it alone.
func startWeed(t testing.TB) *weed {
	if weedProgram == "" {
		t.Skip("it needs SeaweedFS: set KVD_TEST_WEED to its program weed")
	}
	w := &weed{dir: t.TempDir()}
	users := filepath.Join(w.dir, "users.json")
	must(t, os.WriteFile(users, []byte(weedUsers), 0o600))
	w.args = []string{
		"server", "-dir=" + w.dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=1024", "-volume.max=64",
		"-volume.minFreeSpace=100MiB", "-s3", "-s3.config=" + users, "-s3.port.iceberg=0",
		"-s3.localSocket=" + filepath.Join(w.dir, "s"), "-filer.localSocket=" + filepath.Join(w.dir, "f"),
	}
	addresses := cluster.FreeAddresses(t, 8)
	for i, part := range []string{"s3", "filer", "master", "volume"} {
		_, port, _ := net.SplitHostPort(addresses[2*i])
		_, grpc, _ := net.SplitHostPort(addresses[2*i+1])
		w.args = append(w.args, "-"+part+".port="+port, "-"+part+".port.grpc="+grpc)
	}
	w.url, w.filer = "http://"+addresses[0], "http://"+addresses[2]
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL": w.url, "AWS_ACCESS_KEY_ID": "YOUR_KEY", "AWS_SECRET_ACCESS_KEY": "YOUR_SECRET",
	} {
		t.Setenv(name, value)
	}
	w.launch(t)
	eventually(t, "SeaweedFS stores an object", func() bool {
		return send("POST", w.filer+"/buckets/backups/", "") < 500 && send("POST", w.filer+"/buckets/open/", "") < 500 &&
			send("PUT", w.url+"/open/first", "object") == http.StatusOK
	})
	return w
}

func (w *weed) launch(t testing.TB) {
	cmd := exec.Command(weedProgram, w.args...)
	log, err := os.Create(filepath.Join(w.dir, "log"))
	must(t, err)
	defer log.Close()
	cmd.Dir, cmd.Stderr = w.dir, log
	w.process = start(t, cmd)
}

// send returns the status of a request, or 599 if there is no response.
func send(method, url, body string) int {
	q, _ := http.NewRequest(method, url, strings.NewReader(body))
	a, err := (&http.Client{Timeout: cluster.Patience}).Do(q)
	if err != nil {
		return 599
	}
	defer a.Body.Close()
	return a.StatusCode
}

// proxy returns the URL of a proxy for the bucket "open". handle gets each request with its body,
// and a function that forwards it.
func (w *weed) proxy(t testing.TB, handle func(out http.ResponseWriter, q *http.Request, body []byte, forward func() *httptest.ResponseRecorder)) string {
	s := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, q *http.Request) {
		body, err := io.ReadAll(q.Body)
		if err != nil {
			return
		}
		handle(out, q, body, func() *httptest.ResponseRecorder {
			next, _ := http.NewRequestWithContext(q.Context(), q.Method, w.url+q.URL.RequestURI(), bytes.NewReader(body))
			next.Header = q.Header.Clone()
			next.Header.Del("Authorization")
			a, err := http.DefaultTransport.RoundTrip(next)
			if err != nil {
				panic(http.ErrAbortHandler)
			}
			defer a.Body.Close()
			kept := httptest.NewRecorder()
			copyResponse(kept, a.Header, a.StatusCode, a.Body)
			return kept
		})
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func copyResponse(out http.ResponseWriter, header http.Header, code int, body io.Reader) {
	for name, values := range header {
		out.Header()[name] = values
	}
	out.WriteHeader(code)
	_, _ = io.Copy(out, body)
}

// start runs a program until it is signaled, or the test ends.
func start(t testing.TB, cmd *exec.Cmd) *child.Process {
	p, err := child.Start(cmd, child.Options{})
	must(t, err)
	t.Cleanup(p.Kill)
	return p
}

// endWith sends a signal, and returns the exit code.
func endWith(p *child.Process, s syscall.Signal) int {
	_ = p.Signal(s)
	<-p.Ended()
	return p.State().ExitCode()
}

var eventually = poll.Within(3 * cluster.Patience).Until

// awaitRestorable waits until the cluster has been told that the present can be restored.
func awaitRestorable(t testing.TB, c *cluster.Cluster) {
	t.Helper()
	db := c.Client(t)
	defer db.Close()
	var now uint64
	eventually(t, "the follower catches up", func() bool {
		if now == 0 {
			commit, _ := db.Put(t.Context(), []byte("now"), fmt.Append(nil, time.Now()))
			now = uint64(commit.Timestamp)
		}
		s, err := db.Admin().Status(t.Context())
		return err == nil && now != 0 && s.Backup != nil && uint64(s.Backup.Restorable) >= now
	})
}
