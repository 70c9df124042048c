package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/router/target"
)

// login holds the flags for authentication. If both --token and --token-file are given, the
// later flag wins. Either flag overrides the environment.
type login struct {
	user, token, file string
	etcdPasswordFile  string
}

func (l *login) addFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&l.user, "user", l.user, "`NAME` user that the token belongs to; optional (env KVD_USER)")
	// These are function flags, because the help would print the token as a string flag's default.
	f.Func("token", "`TOKEN` authenticate with this token instead of a certificate; visible to others in the process list (env KVD_TOKEN)", func(token string) error {
		l.token = token
		l.file = ""
		return nil
	})
	f.Func("token-file", "`FILE` authenticate with the token in this file, which is read again when it changes (env KVD_TOKEN_FILE)", func(path string) error {
		l.token = ""
		l.file = path
		return nil
	})
	f.StringVar(&l.etcdPasswordFile, "etcd-root-password-file", l.etcdPasswordFile, "`FILE` root's password, or one per line, for keyspaces that etcd's authentication protects; not needed with a verified certificate (env KVD_ETCD_ROOT_PASSWORD_FILE)")
}

// check rejects a user without a token.
func (l login) check() error {
	if l.user != "" && l.token == "" && l.file == "" {
		return usage("--user requires --token, --token-file or KVD_TOKEN; without a token, the certificate in --certs identifies the user")
	}
	return nil
}

// withoutToken returns a copy of args with the value of --token and any invalid target redacted.
func withoutToken(args []string) []string {
	shown := slices.Clone(args)
	for i, a := range args {
		if strings.HasPrefix(a, "--token=") {
			shown[i] = "--token=..."
		} else if i > 0 && args[i-1] == "--token" {
			shown[i] = "..."
		} else if value, ok := strings.CutPrefix(a, "--target="); ok {
			shown[i] = "--target=" + target.Redact(value)
		} else if i > 0 && args[i-1] == "--target" {
			shown[i] = target.Redact(a)
		}
	}
	return shown
}
