package console

import (
	"bufio"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const browserVariable = "KVD_TEST_BROWSER"

// browserFlags keep it from reaching for any host but the loopback.
var browserFlags = []string{
	"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
	"--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
	"--remote-debugging-pipe",
}

type params = map[string]any

// browser has one tab. A script error or a violation of the content policy in it fails the test.
type browser struct {
	t        *testing.T
	to, from *os.File
	messages *bufio.Reader // of from; each ends with a zero byte
	session  string
	calls    int
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func findBrowser(t *testing.T) string {
	if named := os.Getenv(browserVariable); named != "" {
		return named
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skipf("the console is not tested, since there is no browser: install Chromium, or name it in %s", browserVariable)
	return ""
}

func openBrowser(t *testing.T) *browser {
	cmd := exec.Command(findBrowser(t), browserFlags...)
	cluster.Build(t) // with -short it skips the test
	b := &browser{t: t}
	b.start(cmd)
	var tab struct{ TargetID, SessionID string }
	b.call("Target.createTarget", params{"url": "about:blank"}, &tab)
	b.call("Target.attachToTarget", params{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	b.call("Runtime.enable", params{}, nil)
	b.call("Log.enable", params{}, nil)
	b.emulate(1280, "light")
	return b
}

func (b *browser) start(cmd *exec.Cmd) {
	dir := must(os.MkdirTemp("", "kvd-browser-"))
	b.t.Cleanup(func() { _ = os.RemoveAll(dir) }) // not t.TempDir, which fails the test if a dying process still writes
	cmd.Args, cmd.Env = append(cmd.Args, "--user-data-dir="+dir), append(os.Environ(), "TMPDIR="+dir)
	if os.Geteuid() == 0 {
		cmd.Args = append(cmd.Args, "--no-sandbox") // else it refuses to run
	}
	in, to := pipe(b.t)
	from, out := pipe(b.t)
	log := must(os.Create(filepath.Join(dir, "log")))
	defer log.Close()
	defer out.Close()
	b.to, b.from, b.messages = to, from, bufio.NewReader(from)
	cmd.ExtraFiles, cmd.Stderr, cmd.SysProcAttr = []*os.File{in, out}, log, &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		b.t.Fatalf("starting the browser: %v", err)
	}
	b.t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // its group, which may have ended
		_ = cmd.Wait()
		if b.session == "" {
			b.t.Logf("the browser said:\n%s", must(os.ReadFile(log.Name())))
		}
	})
}

func pipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	return r, w
}

// message is an answer, or an event.
type message struct {
	ID                    int
	Method                string
	Params, Result, Error json.RawMessage
}

func (b *browser) call(method string, p params, result any) {
	b.t.Helper()
	b.calls++
	request := params{"id": b.calls, "method": method, "params": p}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	must(b.to.Write(append(must(json.Marshal(request)), 0)))
	m := b.receive()
	for ; m.ID != b.calls; m = b.receive() {
		// Requests fail when a test stops a node.
		if m.Method == "Runtime.exceptionThrown" || m.Method == "Log.entryAdded" && !strings.Contains(string(m.Params), `"source":"network"`) {
			b.t.Errorf("the browser complains: %s", m.Params)
		}
	}
	if method == "Runtime.evaluate" && strings.Contains(string(m.Error), "navigated") {
		return // the page was replaced meanwhile, so the expression has no value
	}
	if m.Error != nil || result != nil && json.Unmarshal(m.Result, result) != nil {
		b.t.Fatalf("%s: %s%s", method, m.Error, m.Result)
	}
}

func (b *browser) receive() (m message) {
	b.t.Helper()
	_ = b.from.SetReadDeadline(time.Now().Add(cluster.Patience)) // pipes have deadlines
	text, err := b.messages.ReadBytes(0)
	if err == nil {
		err = json.Unmarshal(text[:len(text)-1], &m)
	}
	if err != nil {
		b.t.Fatalf("reading from the browser: %v", err)
	}
	return m
}

func (b *browser) visit(url string) { b.call("Page.navigate", params{"url": url}, nil) }

func (b *browser) emulate(width int, scheme string) {
	b.call("Emulation.setDeviceMetricsOverride", params{"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false}, nil)
	b.call("Emulation.setEmulatedMedia", params{"features": []params{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// eval is the value of an expression as a string, or what it throws. $ and $$ find elements.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	var answer struct {
		Result struct{ Value, Description string }
	}
	b.call("Runtime.evaluate", params{"expression": "String((" + expression + "))", "includeCommandLineAPI": true}, &answer)
	return answer.Result.Value + answer.Result.Description
}

// await waits until an expression has a value.
func (b *browser) await(expression, want string) {
	b.t.Helper()
	b.poll(expression, want, func(got string) bool { return got == want })
}

// awaitText waits until the elements of a selector have shown each of some texts. Any white space counts as one space.
func (b *browser) awaitText(selector string, texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.poll("$$('"+selector+`').map(e => e.innerText).join(" ").replace(/\s+/g, " ")`, text, func(got string) bool { return strings.Contains(got, text) })
	}
}

func (b *browser) poll(expression, want string, ok func(string) bool) {
	b.t.Helper()
	var got string
	err := poll.Within(cluster.Patience).Wait(func() bool {
		got = b.eval(expression)
		return ok(got)
	})
	if err != nil {
		b.screenshot("failure")
		b.t.Fatalf("%s\n  is: %s\nwant: %s", expression, got, want)
	}
}

func (b *browser) click(selector string) {
	b.t.Helper()
	b.await("$('"+selector+"').click(), true", "true")
}

func (b *browser) press(key string, code int) {
	for _, kind := range []string{"keyDown", "keyUp"} {
		event := params{"type": kind, "key": key, "windowsVirtualKeyCode": code}
		if key == "Enter" {
			event["text"] = "\r" // without it, the key presses no button
		}
		b.call("Input.dispatchKeyEvent", event, nil)
	}
}

func (b *browser) screenshot(name string) {
	var picture struct{ Data []byte }
	b.call("Page.captureScreenshot", params{"captureBeyondViewport": true}, &picture)
	if err := os.WriteFile(filepath.Join(b.t.ArtifactDir(), name+".png"), picture.Data, 0o600); err != nil {
		b.t.Error(err)
	}
}
