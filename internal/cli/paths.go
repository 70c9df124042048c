package cli

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/internal/localpath"
)

// checkPathFlag checks the value of a flag whose help calls it a file or a directory.
func (l commandLine) checkPathFlag(f *pflag.Flag, value string) error {
	if placeholder, _ := pflag.UnquoteUsage(f); placeholder != "DIR" && placeholder != "FILE" {
		return nil
	}
	return l.checkPath(value, f.Name == "since" || f.Name == "base")
}

// commandWords lists the words that users may take for subcommands of backup.
const commandWords = "help ls show status check verify restore create follow stop delete prune"

// checkDestination checks the last argument of backup and restore.
func (l commandLine) checkDestination() error {
	if !l.is("backup, restore") || len(l.args) == 0 {
		return nil
	}
	if l.is("backup") && slices.Contains(strings.Fields(commandWords), l.args[0]) {
		return usage("backup has no command %s: to back up to a directory with this name, write ./%[1]s", l.args[0])
	}
	return l.checkPath(l.args[len(l.args)-1], l.args[0] != "keygen")
}

// checkPath reports a word that looks like a URL but would be used as a local path.
func (l commandLine) checkPath(word string, takesURL bool) error {
	path := l.c.text(word)
	if takesURL && blob.IsURL(path) {
		return nil
	}
	warning, err := localpath.Check(path)
	if warning != "" {
		return usage("%s", warning)
	}
	return err
}
