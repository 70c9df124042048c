package daemon

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/kv"
)

// mayBeBlank lists the commands and variables that may be given a blank value, with the reason.
var mayBeBlank = map[string]string{
	"kvd etcd":       "its flags and ETCD_ variables keep etcd's meaning",
	"KVD_CLUSTER_ID": "the variable belongs to clients, and a node ignores every value of it",
}

// runnable returns the commands below c that do something.
func runnable(c *cobra.Command) (all []*cobra.Command) {
	if c.Runnable() {
		all = append(all, c)
	}
	for _, sub := range c.Commands() {
		all = append(all, runnable(sub)...)
	}
	return all
}

func TestBlankFlagsAndArgumentsAreRefused(t *testing.T) {
	for _, c := range runnable(newRoot()) {
		if mayBeBlank[c.CommandPath()] != "" {
			continue
		}
		refusal := func(last string) error {
			root := newRoot()
			for _, c := range runnable(root) {
				c.Run, c.RunE, c.PersistentPreRun = func(*cobra.Command, []string) {}, nil, nil
			}
			root.SetOut(io.Discard)
			root.SetArgs(append(strings.Fields(c.CommandPath())[1:], last))
			return root.Execute()
		}
		for _, blank := range []string{"", " "} {
			if err := refusal(blank); kv.KindOf(err) != kv.Invalid {
				t.Errorf("%s %q: got %v", c.CommandPath(), blank, err)
			}
			c.Flags().VisitAll(func(f *pflag.Flag) {
				if err := refusal("--" + f.Name + "=" + blank); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), "--"+f.Name) {
					t.Errorf("%s --%s=%q: got %v", c.CommandPath(), f.Name, blank, err)
				}
			})
		}
	}
}

func TestBlankVariablesAndFileEntriesAreRefused(t *testing.T) {
	for _, s := range append(slices.Clone(settings), setting{key: configFlag}) {
		variable := envPrefix + strings.ToUpper(strings.ReplaceAll(s.key, "-", "_"))
		for _, blank := range []string{"", " "} {
			_, err := layersOf(t, "", []string{variable + "=" + blank})
			if refused := kv.KindOf(err) == kv.Invalid && strings.Contains(err.Error(), variable); refused == (mayBeBlank[variable] != "") {
				t.Errorf("%s=%q: got %v", variable, blank, err)
			}
		}
		for _, blank := range []string{`""`, `" "`, `[]`, `[""]`} {
			if _, err := layersOf(t, s.key+" = "+blank, nil); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), s.key) {
				t.Errorf("%s = %s: got %v", s.key, blank, err)
			}
		}
	}
}

func TestBlankPartsAreRefused(t *testing.T) {
	for line, says := range map[string]string{
		"--join=a:1,": "empty element", "--join=a:1,,b:1": "empty element", "--http-hosts=,a": "empty element",
		"--join=a:1,:2": "host is empty", "--advertise=:7411": "host is empty",
		"--join=a:": "port is empty", "--listen=127.0.0.1:": "port is empty", "--etcd-listen=127.0.0.1:=space": "port is empty",
		"--join= --join=a:1": "value is empty", "--etcd-anonymous= --etcd-anonymous=etcd": "value is empty",
	} {
		root := newRoot()
		root.SetOut(io.Discard)
		root.SetArgs(strings.Fields("config print " + line))
		if err := root.Execute(); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %v, want %q", line, err, says)
		}
	}
}
