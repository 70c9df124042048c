package daemon

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpOf returns a command and the output of its --help.
func helpOf(t *testing.T, path string) (*cobra.Command, string) {
	t.Helper()
	var out strings.Builder
	root := newRoot()
	root.SetOut(&out)
	root.SetArgs(append(strings.Fields(path), "--help"))
	c, err := root.ExecuteC()
	if err != nil {
		t.Fatal(err)
	}
	return c, out.String()
}

var commandsWithSettings = []string{"start", "config print", "config check"}

func TestEveryFlagIsInOneGroup(t *testing.T) {
	groups, exists := map[string]int{}, map[string]bool{}
	for _, g := range flagGroups {
		for _, name := range g.flags {
			groups[name]++
		}
	}
	for _, path := range commandsWithSettings {
		c, help := helpOf(t, path)
		c.Flags().VisitAll(func(f *pflag.Flag) {
			exists[f.Name] = true
			listed := regexp.MustCompile(`(?m)^  (-\w,|   ) --`+f.Name+`[ \[]`).FindAllString(help, -1)
			want := 1
			if f.Hidden {
				want = 0
			}
			if groups[f.Name] != want || len(listed) != want {
				t.Errorf("kvd %s: --%s is in %d groups, and is listed %d times", path, f.Name, groups[f.Name], len(listed))
			}
		})
	}
	for name := range groups {
		if !exists[name] {
			t.Errorf("a group lists --%s, which does not exist", name)
		}
	}
}

func TestPlaceholdersArePrintedOnce(t *testing.T) {
	for _, path := range append(slices.Clone(commandsWithSettings), "demo", "version", "cert ca", "cert node", "cert client", "recover", "recover describe", "recover plan", "recover apply") {
		c, help := helpOf(t, path)
		c.Flags().VisitAll(func(f *pflag.Flag) {
			placeholder, usage := pflag.UnquoteUsage(f)
			if s := settingOf(f.Name); s != nil && slices.Contains(commandsWithSettings, path) && placeholder != s.example {
				t.Errorf("kvd %s: --%s has the placeholder %q, want %q", path, f.Name, placeholder, s.example)
			}
			if placeholder == "" {
				return
			}
			if !strings.Contains(help, "--"+f.Name+" "+placeholder+" ") {
				t.Errorf("kvd %s: --%s is printed without %s", path, f.Name, placeholder)
			}
			// A lower-case placeholder is a noun that pflag has taken from the description.
			words := strings.FieldsFunc(usage, func(r rune) bool { return strings.ContainsRune(" :;", r) })
			if slices.Contains(words, placeholder) && (placeholder != strings.ToLower(placeholder) || strings.HasPrefix(usage, placeholder+":")) {
				t.Errorf("kvd %s: the description of --%s repeats %s", path, f.Name, placeholder)
			}
		})
	}
}
