package cli

import (
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/router/target"
)

// explicit records which credentials come from flags. Flags override the target's options, which
// override the environment.
type explicit struct{ certs, token bool }

// note adds the flags of one command to those that it inherits.
func (e *explicit) note(f *pflag.FlagSet) {
	e.certs = e.certs || f.Changed("certs")
	e.token = e.token || f.Changed("token") || f.Changed("token-file")
}

// withTarget returns a copy of g with the credentials that its target names.
func (g globals) withTarget() *globals {
	t, err := target.Parse(g.target)
	if err != nil {
		return &g // the attempt to connect reports it
	}
	if t.Certs != "" && !g.explicit.certs {
		g.certs = t.Certs
	}
	if t.TokenFile != "" && !g.explicit.token {
		g.login.token = ""
		g.login.file = t.TokenFile
	}
	return &g
}

// namesKeyspace reports whether --keyspace, the "use" command or the target selects a keyspace.
func (g globals) namesKeyspace() bool {
	t, _ := target.Parse(g.target) // the attempt to connect reports an error
	return g.keyspace != "" || t.Keyspace != ""
}

// shownTarget returns the target for the help and for errors.
func (g globals) shownTarget() string { return target.Redact(g.target) }
