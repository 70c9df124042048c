package users

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

func commandLine(s *scene) {
	c := s.cluster
	c.MustCLI(s, "user", "add", "ann")
	c.MustCLI(s, "user", "grant", "ann", "write", "shop", "ann/")
	printed, file := c.MustCLI(s, "user", "token", "ann"), filepath.Join(s.TempDir(), "token")
	s.ok(os.WriteFile(file, []byte(printed), 0o600))
	token := strings.TrimSpace(printed)
	before := strings.TrimSpace(c.MustCLI(s, "put", "before", "ann", "-o", "raw"))
	words := strings.NewReplacer("$before", before, "$token", token, "$file", file)
	env := []string{"KVD_TARGET=kvd://" + c.Target() + "/shop", "KVD_CERTS=" + c.Certs("")}
	for _, x := range []struct {
		variable, line string // KVD_TOKEN, and the arguments
		code           int
		says           string
	}{
		{token, "put ann/1 tea --ttl 1h", 0, ""},
		{"", "get ann/1 --user ann --token $token", 0, "tea"},
		{"old", "scan ann/ --token-file $file", 0, "tea"},
		{token, "watch ann/ --from $before --limit 1", 0, "tea"},
		{token, "export ann/", 0, "expires"},
		{token, "explain get ann/1", 0, "reader"},
		{token, "keyspace list", 0, "hashed"},
		{token, "--help", 0, "--token-file"},
		{token, "put bob/1 tea", 7, `user "ann" may not write the key "bob/1" in keyspace "shop"`},
		{token, "scan", 7, "whole range"},
		{token, "status", 7, "needs the grant admin"},
		{token, "user grant ann admin", 7, "needs the grant admin"},
		{token, "get ann/1 --user admin", 7, "token is wrong"},
		{"", "get ann/1", 7, "--token"},
		{"", "get ann/1 --user ann", 2, "--token"},
		{"", "get ann/1 --token-file $token", 2, "no such file"},
		{"", "get ann/1 --token=", 2, "empty"},
		{"ann:" + token, "get ann/1", 2, "only the token"},
		{token, "get ann/1 --certs=", 2, "--certs is empty"},
		{" ", "get ann/1", 2, "KVD_TOKEN is set but empty"},
	} {
		env := env
		if x.variable != "" {
			env = append(env, "KVD_TOKEN="+x.variable)
		}
		r := cluster.Run(s, env, c.Binaries.KVCLI, strings.Fields(words.Replace(x.line))...)
		if said := r.Stdout + r.Stderr; r.Code != x.code || !strings.Contains(said, x.says) || strings.Contains(said, token) {
			s.Errorf("%s, want %d and %q, and no token", r, x.code, x.says)
		}
	}
	script := c.Session(s, "--certs", c.Certs(""), "--keyspace", "shop", "--token-file", file)
	script.Say(s, "begin\nget ann/1\nput ann/2 milk\ncommit\nbegin ro\nget ann/2\ncommit\nget bob/1")
	if r := script.End(s); r.Code != 7 || !strings.Contains(r.Stdout, "milk") || !strings.Contains(r.Stdout, "bob/1") {
		s.Error(r)
	}
	if lines := s.logged(token); len(lines) > 0 {
		s.Errorf("the token is in the log: %q", lines)
	}
}

// everyDeniedCommandFails runs the commands as a user who has a grant for other keys only.
func everyDeniedCommandFails(s *scene) {
	c, dir := s.cluster, s.TempDir()
	s.user("nemo", reads("shop", "nemo/"))
	s.ok(os.WriteFile(filepath.Join(dir, "pairs"), []byte(`{"key":"k","value":"v"}`), 0o600))
	const bench = "bench run --workers 1 --operations 5 --workload "
	for _, line := range []string{
		"put k v", "get k", "del k", "del --prefix k", "cas k --expect-absent v", "add k 1", "scan", "count", "watch k", "explain get k",
		"txs", "locks", "lease grant 5s", "lease list", "lease revoke 1", "lease keepalive 1", "lock l -- true", "elect e v", "elect e", "members e",
		"keyspace create k", "keyspace drop shop --yes", "keyspace set shop --retention 1h", "user list", "user add k", "user token nemo",
		"status", "nodes", "slow", "check", "move-leader 2 1", "move-replica 2 1 2", "split k", "drain 1", "decommission 1", "operators", "events",
		"import --jsonl $dir/pairs", "verify --jsonl $dir/pairs", "export", "export --to-dir $dir/out", "backup $dir/backup --keyspace shop",
		bench + "put --keys 5", bench + "get --keys 5 --skip-load", bench + "tx --keys 5", bench + "bank", bench + "list-append --keys 5",
	} {
		args := strings.Fields(strings.ReplaceAll(line, "$dir", dir))
		r := cluster.Run(s, []string{"KVD_TARGET=kvd://" + c.Target() + "/shop", "KVD_CERTS=" + c.Certs("nemo")}, c.Binaries.KVCLI, args...)
		if r.Code != 7 || strings.Contains(r.Stderr, "not answer") || strings.Contains(r.Stderr, "not respond") {
			s.Errorf("%s, want 7, and no node blamed", r)
		}
	}
}
