package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
)

func TestTargetPrecedence(t *testing.T) {
	const full = "--target kvd://h:1?certs=url&token_file=url "
	for line, want := range map[string]string{
		"--target h:1 put k v":                  "env,env,",
		full + "put k v":                        "url,,url",
		full + "--user app put k v":             "url,,url",
		full + "--certs env put k v":            "env,,url",
		full + "--token flag put k v":           "url,flag,",
		full + "--certs flag --token-file flag": "flag,,flag", // the script inherits the flags
	} {
		a, got := newTestApp("put k v\n"), ""
		a.defaults.certs, a.defaults.login.token = "env", "env"
		a.connect = func(ctx context.Context, _ string, o connectOptions) (*client.Client, error) {
			got = o.Certs + "," + o.Token + "," + o.TokenFile
			return a.open(ctx, connectOptions{Log: o.Log})
		}
		if a.must(t, strings.Fields(line)...); got != want {
			t.Errorf("%s: the certificates, token and token file are %s, want %s", line, got, want)
		}
	}
}

func TestTargetHidesSecrets(t *testing.T) {
	for _, target := range []string{"kvd://app:hunter2@127.0.0.1:1", "kvd://127.0.0.1:1?cluster_id=hunter2"} {
		for line, want := range map[string]int{"get k --verbose": exitUsage, "--help": 0, "get --help": 0} {
			a := newTestApp("")
			a.defaults.target, a.connect = target, connect
			if out, talk, code := a.run(strings.Fields(line)...); code != want || strings.Contains(out+talk, "hunter2") {
				t.Errorf("%s with %s: exit code %d: %s%s", line, target, code, out, talk)
			}
		}
		if got := strings.Join(withoutToken([]string{"--target", target, "--target=" + target}), " "); got != "--target ... --target=..." {
			t.Errorf("a benchmark records %s", got)
		}
	}
}
