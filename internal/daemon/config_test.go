package daemon

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/kv"
)

// layersOf lays a file, an environment and a command line over the defaults.
func layersOf(t *testing.T, file string, environ []string, args ...string) (*layers, error) {
	t.Helper()
	if file != "" {
		path := filepath.Join(t.TempDir(), "kvd.toml")
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", path)
	}
	f := pflag.NewFlagSet("test", pflag.ContinueOnError)
	addSettings(f)
	if err := f.Parse(args); err != nil {
		t.Fatal(err)
	}
	return loadLayers(f, environ)
}

func TestLaterSourcesWin(t *testing.T) {
	file := "data = \"/file\"\nlisten = \"127.0.0.1:1\"\nrequests-max = 7\njoin = [\"a:1\", \"b:2\"]\nlog-level = \"warn\"\n"
	l, err := layersOf(t, file, []string{"KVD_LISTEN=127.0.0.1:2", "KVD_LOG_LEVEL=debug", "KVD_TARGET=x:1", "KVD_LOCK_TOKEN=7", "KVD_RESUME=x", "HOME=/"}, "--listen", "127.0.0.1:3")
	if err != nil {
		t.Fatal(err)
	}
	c, err := l.build()
	if err != nil {
		t.Fatal(err)
	}
	if c.host.Data != "/file" || c.host.Listen != "127.0.0.1:3" || c.logLevel != "debug" || c.host.Limits.RequestsMax != 7 || !reflect.DeepEqual(c.host.Join, []string{"a:1", "b:2"}) {
		t.Errorf("got %+v", c)
	}
	if c.host.Timing.Drain != 10*time.Second || c.gcPercent != gcPercentDefault || c.host.Storage.LogKeepBytes != 256<<20 {
		t.Errorf("defaults are %+v", c)
	}
	for key, want := range map[string]string{"listen": "flag", "log-level": "environment", "data": "file", "locality": "default"} {
		if !strings.HasPrefix(l.source[key], want) {
			t.Errorf("%s came from %s, want %s", key, l.source[key], want)
		}
	}
}

func TestPreferencesKeepTheirOrder(t *testing.T) {
	l, err := layersOf(t, "", nil, "--data", "d", "--prefer-leaders", "region=b,zone=1", "--prefer-leaders", "region=a")
	if err != nil {
		t.Fatal(err)
	}
	c, err := l.build()
	if err != nil {
		t.Fatal(err)
	}
	if got := c.host.Timing.Core.PreferLeaders; got != "region=b,zone=1,region=a" {
		t.Errorf("the preferences are %q", got)
	}
}

func TestLeadersAreSpreadOnDemand(t *testing.T) {
	for mode, spread := range map[string]bool{"": false, "gather": false, "spread": true} {
		args := []string{"--data", "d"}
		if mode != "" {
			args = append(args, "--leaders", mode)
		}
		l, err := layersOf(t, "", nil, args...)
		if err != nil {
			t.Fatal(err)
		}
		if c, err := l.build(); err != nil || c.host.Timing.Core.Spread != spread {
			t.Errorf("--leaders %s: spread is %v, %v", mode, c.host.Timing.Core.Spread, err)
		}
	}
}

func TestConfigFileByEnvironment(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kvd.toml")
	if err := os.WriteFile(path, []byte("data = \"/d\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if l, err := layersOf(t, "", []string{"KVD_CONFIG=" + path}); err != nil || l.values["data"] != "/d" {
		t.Errorf("got %v", err)
	}
}

// TestServiceLinks: what Kubernetes and Docker put into the environment for a Service or a container that is
// called kvd, or kvd-something, is no setting, and hides no mistake.
func TestServiceLinks(t *testing.T) {
	links := []string{
		"KVD_SERVICE_HOST=10.0.0.11", "KVD_SERVICE_PORT=7411", "KVD_SERVICE_PORT_GRPC=7411", "KVD_PORT=tcp://10.0.0.11:7411",
		"KVD_PORT_7411_TCP=tcp://10.0.0.11:7411", "KVD_PORT_7411_TCP_PROTO=tcp", "KVD_PORT_7411_TCP_PORT=7411", "KVD_PORT_7411_TCP_ADDR=10.0.0.11",
		"KVD_JOIN_SERVICE_HOST=fd00::11", "KVD_JOIN_PORT=tcp://[fd00::11]:7411", "KVD_0_PORT_53_UDP=udp://10.0.0.12:53", "KVD_0_PORT_53_UDP_PROTO=udp",
		"KVD_NAME=/web/kvd", "KVD_ENV_PATH=/bin",
	}
	l, err := layersOf(t, "", append(links, "KVD_DATA=d"))
	if err != nil {
		t.Fatal(err)
	}
	if got := l.values["data"]; got != "d" || l.values["join"] != "" {
		t.Errorf("settings are %v", l.values)
	}
	for _, mistake := range []string{"KVD_PORT=7411", "KVD_HOST=10.0.0.11", "KVD_SERVICE_HOST=me", "KVD_NAME=n1", "KVD_LISTEN_PORT=7411", "KVD_LISTN=tcp://10.0.0.11:7411"} {
		name, _, _ := strings.Cut(mistake, "=")
		if _, err := layersOf(t, "", append(links, mistake)); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), name+", found in the environment: kvd config print") {
			t.Errorf("%s: %v", mistake, err)
		}
	}
}

func TestBadSettingsAreNamed(t *testing.T) {
	for says, c := range map[string]struct {
		file    string
		environ []string
		args    []string
	}{
		"no setting listn":         {file: "listn = \"x:1\"\n"},
		"no setting a, found":      {file: "[a]\nb = 1\n"},
		"no setting KVD_LISTN":     {environ: []string{"KVD_LISTN=x"}},
		"configuration file":       {args: []string{"--config", "/no/such/file"}},
		"cannot be used":           {file: "listen = \n"},
		"or 64MiB (from flag)":     {args: []string{"--data", "d", "--cache-bytes", "big"}},
		"out of range":             {args: []string{"--data", "d", "--cache-bytes", "9999999TiB"}},
		"like 600ms":               {args: []string{"--data", "d", "--drain-timeout", "soon"}},
		"positive number":          {environ: []string{"KVD_REQUESTS_MAX=-1"}},
		"text or json":             {args: []string{"--log-format", "xml"}},
		"trace, debug, info":       {args: []string{"--log-level", "loud"}},
		"must be true or false":    {file: "insecure = \"perhaps\"\n"},
		"specify one with --data":  {},
		"a number from 1 to 64":    {file: "loops = 0\n"},
		"lease or quorum":          {args: []string{"--data", "d", "--read-mode", "x"}},
		"two-phase or parallel":    {args: []string{"--data", "d", "--commit", "x"}},
		"gather or spread":         {args: []string{"--data", "d", "--leaders", "x"}},
		"invalid --prefer-leaders": {args: []string{"--data", "d", "--prefer-leaders", "eu"}},
		"pass --insecure":          {args: []string{"--data", "d", "--listen", "0.0.0.0:1"}},
		"must have the form HOST":  {args: []string{"--data", "d", "--join", "a:1,b"}},
		"number, bool or list":     {file: "data = 1.5\n"},
		"the list holds 3":         {file: "join = [3]\n"},
		"retention of 9m0s":        {args: []string{"--data", "d", "--retention", "9m"}},
		"hold-max 5m0s":            {environ: []string{"KVD_HOLD_MAX=5m", "KVD_DATA=d"}},
		"cluster-version-max is 9": {file: "data = 'd'\ncluster-version-max = 9\n"},
		"only versions 12 to":      {environ: []string{"KVD_CLUSTER_VERSION_MAX=110", "KVD_DATA=d"}},
		"be a cluster version":     {args: []string{"--data", "d", "--cluster-version-max", "0.5.0"}},
		"four heartbeat intervals": {args: []string{"--data", "d", "--support-duration", "1ns"}},
	} {
		l, err := layersOf(t, c.file, c.environ, c.args...)
		if err == nil {
			_, err = l.build()
		}
		if says == "out of range" && err != nil {
			says = "or 64MiB"
		}
		if kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), says) {
			t.Errorf("want a refusal that says %q, got %v", says, err)
		}
	}
}

func TestDataDirectoryIsNoBucket(t *testing.T) {
	l, err := layersOf(t, "", []string{"KVD_DATA=s3://bucket/node"})
	if err == nil {
		_, err = l.build()
	}
	if err == nil || !strings.Contains(err.Error(), "looks like a URL") {
		t.Errorf("got %v", err)
	}
}
