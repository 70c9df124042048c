package packages

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
)

const sampleConfig = repository + "/packaging/systemd/kvd.toml"

// unit is the text of kvd.service, with the paths of this tree.
type unit string

func readUnit(t *testing.T) unit {
	t.Helper()
	paths := strings.NewReplacer("/usr/local/bin/kvd", binary(t, "kvd"), "/etc/kvd/kvd.toml", sampleConfig)
	return unit(paths.Replace(read(t, repository, "packaging/systemd/kvd.service")))
}

// words are the values of a setting.
func (u unit) words(key string) (words []string) {
	for line := range strings.Lines(string(u)) {
		if value, ok := strings.CutPrefix(line, key+"="); ok {
			words = append(words, strings.Fields(value)...)
		}
	}
	return words
}

// start runs the unit's command in the unit's environment, at free ports.
func (u unit) start(t *testing.T, data string, args ...string) process {
	t.Helper()
	line := slices.Concat(u.words("ExecStart"), []string{"--data", data, "--listen=127.0.0.1:0", "--admin-listen=127.0.0.1:0"}, args)
	c := exec.Command(line[0], line[1:]...)
	c.Env = append([]string{}, u.words("Environment")...)
	return start(t, c)
}

// expect waits for the end of a node, and compares what systemd.service(5) makes of it.
func (u unit) expect(t *testing.T, p process, want string) {
	t.Helper()
	code, got := strconv.Itoa(p.end(t)), "restarted"
	switch {
	case !slices.Equal(u.words("Restart"), []string{"on-failure"}):
		t.Fatal("the test knows Restart=on-failure only")
	case code == "0" || slices.Contains(u.words("SuccessExitStatus"), code):
		got = "stopped"
	case slices.Contains(u.words("RestartPreventExitStatus"), code):
		got = "failed"
	}
	if got != want {
		t.Errorf("after %v the unit is %s, want %s", p.State(), got, want)
	}
}

func TestUnitVerifies(t *testing.T) {
	need(t, "systemd-analyze")
	path := filepath.Join(t.TempDir(), "kvd.service")
	write(t, path, string(readUnit(t)), 0o644)
	backup := filepath.Join(t.TempDir(), "kvd-backup.service")
	write(t, backup, strings.ReplaceAll(read(t, repository, "packaging/systemd/kvd-backup.service"), "/usr/local/bin/kvcli", binary(t, "kvcli")), 0o644)
	// A misspelt key is only a warning, so the exit code is not enough.
	if out, err := exec.Command("systemd-analyze", "verify", path, backup).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestUnitAllowsWhatANodeNeeds covers needs that only some settings have.
func TestUnitAllowsWhatANodeNeeds(t *testing.T) {
	u := readUnit(t)
	if calls := u.words("SystemCallFilter"); slices.Index(calls, "@chown") < slices.Index(calls, "~@privileged") {
		t.Error("an audit file with a collector's group cannot rotate")
	}
	if !slices.Contains(u.words("SystemCallFilter"), "adjtimex") || u.words("ProtectClock") != nil {
		t.Error("a node cannot ask whether the clock is synchronized")
	}
	if !slices.Contains(u.words("RestrictAddressFamilies"), "AF_NETLINK") {
		t.Error("a node cannot list its own addresses")
	}
	if !slices.Equal(u.words("LogRateLimitIntervalSec"), []string{"0"}) {
		t.Error("the journal drops audit records")
	}
}

func TestSampleConfigurationWithoutCommentSigns(t *testing.T) {
	dir := makeCerts(t)
	all := regexp.MustCompile(`(?m)^#(\w)`).ReplaceAllString(read(t, sampleConfig), "$1")
	write(t, dir+"/kvd.toml", strings.ReplaceAll(all, "/etc/kvd/certs", dir+"/node"), 0o644)
	output(t, program(t, "kvd", "config", "check", "--config", dir+"/kvd.toml"))
}

func TestUnitRestartsOnlyWhereThatHelps(t *testing.T) {
	u := readUnit(t)
	check(t, syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})) // LimitCORE=0
	first := u.start(t, t.TempDir())
	address := first.ready(t)

	t.Run("wrong setting", func(t *testing.T) { u.expect(t, u.start(t, t.TempDir(), "--loops=0"), "failed") })
	t.Run("late audit collector", func(t *testing.T) {
		u.expect(t, u.start(t, t.TempDir(), "--audit-log", t.TempDir()+"/collector/socket"), "restarted")
	})
	t.Run("address in use", func(t *testing.T) { u.expect(t, u.start(t, t.TempDir(), "--listen", address), "restarted") })
	t.Run("stop while it waits", func(t *testing.T) {
		at, err := child.FreeAddresses(2)
		check(t, err)
		p := u.start(t, t.TempDir(), "--listen", at[0], "--join", strings.Join(at, ","))
		p.awaitLog(t, "waiting for all nodes")
		check(t, p.Signal(syscall.SIGTERM))
		u.expect(t, p, "stopped")
	})
	t.Run("decommissioned", func(t *testing.T) {
		data := t.TempDir()
		p := u.start(t, data, "--join", address)
		output(t, program(t, "kvcli", "--target", address, "decommission", p.ready(t)))
		u.expect(t, p, "stopped")
		u.expect(t, u.start(t, data, "--join", address), "failed") // at the next boot
	})
	t.Run("watchdog", func(t *testing.T) {
		check(t, first.Signal(syscall.SIGABRT))
		u.expect(t, first, "restarted")
	})
}
