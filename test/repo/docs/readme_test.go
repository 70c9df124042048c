package docs

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// claims lists what the tutorial says in prose. The output of a command that contains the words
// must match the expression.
var claims = []struct{ words, prints string }{
	{"get greeting", `hello, world`},
	{"keyspace create users", `users`},
	{"add visits 1", `1`},
	{"status", `live`},
	{"kvcli events", `(?s)"kind":"split".*"kind":"node-removed"`},
	{"kvcli outcome", `"outcome":"(committed|aborted)"`},
	{"explain put", `"consensus_ms":[0-9]`},
}

// lostNode identifies the command of the node that the tutorial kills.
const lostNode = " node3 "

// bobs maps the outcome of the commit whose response is lost to bob's value afterward.
var bobs = map[string]string{"aborted": `"value":"20"`, "committed": `"value":"35"`}

// page returns the text of a document and a session to run its commands in.
func page(t *testing.T, path string) (string, *session) {
	t.Helper()
	root, err := cluster.Root()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	s := &session{t: t, dir: t.TempDir(), env: cluster.Environment()}
	s.cwd = s.dir
	s.env = append(s.env, "REPOSITORY="+root, "PATH="+filepath.Join(s.dir, "bin")+":"+os.Getenv("PATH"))
	if err := os.Symlink(cluster.Build(t).Dir, filepath.Join(s.dir, "bin")); err != nil {
		t.Fatal(err)
	}
	return string(text), s
}

// TestTransactionsPage runs what docs/build/transactions.md shows.
func TestTransactionsPage(t *testing.T) {
	text, s := page(t, "docs/build/transactions.md")
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	s.env = append(s.env, "KVD_TARGET="+c.Target())
	lines, claims := Script(text), 0
	for _, l := range lines {
		s.run(l)
		if l.Prints != "" {
			claims++
		}
	}
	if len(lines) < 7 || claims < 3 {
		t.Errorf("the page has %d commands and %d claims: is the test looking at the right document?", len(lines), claims)
	}
}

// TestTutorial runs the commands and the Go program of docs/tutorial.md, outside the repository and
// without downloading modules.
func TestTutorial(t *testing.T) {
	testenv.Long(t)
	text, s := page(t, "docs/tutorial.md")
	s.env = append(s.env, "GOPROXY=off", "GOFLAGS="+buildFlags())
	document := s.relocate(text)
	lines := Script(document)
	claimed, bob, ranProgram := map[string]bool{}, "", false
	for _, l := range lines {
		if file, ok := strings.CutPrefix(l.Command, "go run -mod=mod "); ok {
			saveProgram(t, document, filepath.Join(s.cwd, file))
			ranProgram = true
		}
		s.run(l)
		for _, c := range claims {
			if strings.Contains(l.Command, c.words) {
				claimed[c.words] = true
				s.match(l.Command, c.prints)
			}
		}
		if bob != "" && strings.HasSuffix(l.Command, "get bob") {
			s.expect(l.Command, bob) // the outcome was true
		}
		for outcome, value := range bobs {
			if strings.Contains(s.printed, `"outcome":"`+outcome) {
				bob = value
			}
		}
	}
	if len(lines) < 5 || len(claimed) < len(claims) || bob == "" || len(s.processes) == 0 || !ranProgram {
		t.Errorf("the tutorial has %d commands, %d processes and %d known claims, and ran its program: %v; is the test looking at the right document?",
			len(lines), len(s.processes), len(claimed), ranProgram)
	}
	for _, p := range s.processes {
		if p.Running() {
			t.Errorf("$ %s\nis still running at the end of the tutorial", p.command)
		}
		if said := textOrError(p.log); said != "" {
			t.Errorf("$ %s\nprints in the reader's shell:\n%s", p.command, said)
		}
	}
	if _, err := os.Stat(filepath.Join(s.dir, "kvd-tutorial")); err == nil {
		t.Error("the tutorial does not delete its directory")
	}
}

// buildFlags returns the GOFLAGS with which a program reuses the packages compiled for this test.
func buildFlags() string {
	flags := os.Getenv("GOFLAGS")
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "-tags" || s.Key == "-trimpath" {
				flags += " " + s.Key + "=" + s.Value
			}
		}
	}
	return flags
}

// goProgram matches the tutorial's Go program.
var goProgram = regexp.MustCompile("(?s)```go\n(package main.*?)```")

// saveProgram writes the Go program in document to a file, as the tutorial asks the reader to.
func saveProgram(t *testing.T, document, file string) {
	t.Helper()
	m := goProgram.FindStringSubmatch(document)
	if m == nil {
		t.Fatal("the tutorial has no Go program")
	}
	if err := os.WriteFile(file, []byte(m[1]), 0o644); err != nil {
		t.Fatal(err)
	}
}

// session emulates the shell in which a reader types the commands of a page.
type session struct {
	t         *testing.T
	dir       string // the test's directory, which stands for /tmp
	cwd       string
	env       []string
	processes []*process
	waited    int // processes that are known to be ready
	printed   string
}

// relocate moves the commands of a page to free ports and the session's directory.
func (s *session) relocate(text string) string {
	named, to := Addresses(text), map[string]string{}
	for i, free := range cluster.FreeAddresses(s.t, len(named)) {
		to[named[i]] = free
	}
	return Moved(text, to, s.dir)
}

// run executes one line.
func (s *session) run(l Line) {
	s.t.Helper()
	if assignment, ok := strings.CutPrefix(l.Command, "export "); ok {
		s.env = append(s.env, assignment)
		return
	}
	if dir, ok := strings.CutPrefix(l.Command, "cd "); ok {
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(s.cwd, dir)
		}
		s.cwd = dir
		return
	}
	if l.Background {
		s.processes = append(s.processes, s.start(l.Command))
		return
	}
	for ; s.waited < len(s.processes); s.waited++ {
		s.processes[s.waited].waitReady(s.t)
	}
	if l.Command == "wait" {
		s.wait()
		return
	}
	timeout := cluster.Patience
	if strings.HasPrefix(l.Command, "go run ") {
		timeout = 5 * time.Minute // the build cache may be empty
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", l.Command)
	cmd.Dir, cmd.Env = s.cwd, s.env
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = time.Second // a command that hangs outlives its shell
	if err := cmd.Run(); err != nil {
		s.t.Errorf("$ %s\n%s%s%v", l.Command, stdout.Bytes(), stderr.Bytes(), err)
	}
	s.printed = stdout.String()
	if l.Prints != "" {
		s.expect(l.Command, l.Prints)
	}
}

// wait waits for all background processes. Only the lost node may have exited with an error, and it
// must have.
func (s *session) wait() {
	s.t.Helper()
	for _, p := range s.processes {
		if _, err := p.Wait(cluster.Patience); err != nil {
			s.t.Fatalf("$ %s\n%s%v", p.command, p.said(), err)
		}
		if killed := strings.Contains(p.command, lostNode); p.State().Success() == killed {
			s.t.Errorf("$ %s\n%sended with %v", p.command, p.said(), p.State())
		}
	}
}

func (s *session) expect(command, text string) {
	s.t.Helper()
	if !strings.Contains(s.printed, text) {
		s.t.Errorf("$ %s\nis said to print %q, and prints %q", command, text, s.printed)
	}
}

func (s *session) match(command, expression string) {
	s.t.Helper()
	if !regexp.MustCompile(expression).MatchString(s.printed) {
		s.t.Errorf("$ %s\nis said to print what %q matches, and prints %q", command, expression, s.printed)
	}
}

// process is a command in the background.
type process struct {
	*child.Process
	command string
	dir     string
	log     string // the file that stands for the reader's terminal
}

func (s *session) start(command string) *process {
	s.t.Helper()
	p := &process{command: command, dir: s.cwd, log: filepath.Join(s.dir, fmt.Sprintf("process-%d.log", len(s.processes)))}
	cmd := exec.Command("sh", "-c", "exec 1>&2; exec "+command) // people see both in their terminal
	cmd.Dir, cmd.Env = s.cwd, s.env
	var err error
	if p.Process, err = child.Start(cmd, child.Options{Log: p.log}); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(p.Kill)
	return p
}

// logRedirection matches the file to which a command sends its standard error.
var logRedirection = regexp.MustCompile(` 2>(\S+)`)

// said returns what the process has printed, followed by the log file that its command names.
func (p *process) said() string {
	said := textOrError(p.log)
	if m := logRedirection.FindStringSubmatch(p.command); m != nil {
		said += textOrError(filepath.Join(p.dir, m[1]))
	}
	return said
}

func textOrError(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// waitReady waits for the line that people see in their terminal, too. A page that sends it to a
// file must wait for it with a command, as its reader has to.
func (p *process) waitReady(t *testing.T) {
	t.Helper()
	if logRedirection.MatchString(p.command) {
		return
	}
	if _, err := p.WaitReady(t.Context(), cluster.Patience); err != nil {
		t.Fatalf("$ %s\n%s%v", p.command, p.said(), err)
	}
}

// stop ends the process as Ctrl-C would.
func (p *process) stop(t *testing.T) {
	t.Helper()
	if !p.Running() {
		t.Fatalf("$ %s\n%sended by itself: %v", p.command, p.said(), p.State())
	}
	err := p.Signal(syscall.SIGINT)
	if err == nil {
		_, err = p.Wait(cluster.Patience)
	}
	if err != nil || p.State().ExitCode() != 0 {
		t.Errorf("$ %s\n%safter SIGINT: %v, %v", p.command, p.said(), p.State(), err)
	}
}
