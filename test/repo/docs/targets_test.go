package docs

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	makeTarget = regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):`)
	// notATest matches the targets that build or measure something, or compare two commits. `make
	// check` runs api.
	notATest = regexp.MustCompile(`^(help|build|install|clean|demo|brokers|generate|cross|dist|release|bench-etcd|same|api)$`)
	// invocation matches a call of make in code spans, and at the start of a command.
	invocation = regexp.MustCompile("(?m)(?:`|^|^step |\\}\" |^nice -n 19 |run: )make (?:--no-print-directory )?([a-z][a-z0-9-]*)")
	// mentionedScript matches the path of a script from the root of the repository.
	mentionedScript = regexp.MustCompile(`(?m)(?:^|[^\w/.-])((?:bench|clients|examples|packaging|test|tools)/[\w/-]+\.sh)\b`)
	// measures lists the scripts that assert nothing. The release steps run the other measurements.
	measures = []string{"bench/etcd/scale.sh", "test/system/bench.sh"}
)

// textFiles returns the contents of the repository's pages, scripts, workflows and Go files by
// path.
func textFiles(t *testing.T) map[string]string {
	files := map[string]string{}
	must(t, fs.WalkDir(os.DirFS("../../.."), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist"}, name):
			return fs.SkipDir
		case path.Dir(name) == ".ci", slices.Contains([]string{".md", ".sh", ".yml", ".go"}, path.Ext(name)):
			files[name] = readFile(t, name)
		}
		return nil
	}))
	return files
}

// firstGroups returns the first group of each match.
func firstGroups(pattern *regexp.Regexp, text string) (groups []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		groups = append(groups, m[1])
	}
	return groups
}

// TestEverySuiteRuns checks that no target or script of a suite is left out of both .ci and the
// steps of CONTRIBUTING.md.
func TestEverySuiteRuns(t *testing.T) {
	files := textFiles(t)
	callers := files["CONTRIBUTING.md"]
	for name, text := range files {
		if path.Dir(name) == ".ci" {
			callers += text
		}
	}
	targets, called := firstGroups(makeTarget, readFile(t, "Makefile")), firstGroups(invocation, callers)
	if len(targets) == 0 {
		t.Error("the Makefile has no target in the form that this test expects")
	}
	for _, target := range targets {
		if !slices.Contains(called, target) && !notATest.MatchString(target) {
			t.Errorf("nothing runs the target %s: add it to .ci or to the release steps in CONTRIBUTING.md", target)
		}
	}
	for name, text := range files {
		isSuite := path.Ext(name) == ".sh" && strings.Contains(text, "/suite.sh\"")
		if isSuite && !strings.Contains(callers, name) && !slices.Contains(measures, name) {
			t.Errorf("nothing runs %s: add it to .ci or to the release steps in CONTRIBUTING.md", name)
		}
	}
}

func TestMentionedCommandsExist(t *testing.T) {
	files, targets := textFiles(t), firstGroups(makeTarget, readFile(t, "Makefile"))
	delete(files, "CHANGELOG.md") // it describes earlier releases
	for name, text := range files {
		for _, target := range firstGroups(invocation, text) {
			if !slices.Contains(targets, target) {
				t.Errorf("%s mentions the target %s, which the Makefile lacks", name, target)
			}
		}
		for _, script := range firstGroups(mentionedScript, text) {
			if files[script] == "" {
				t.Errorf("%s mentions %s, which does not exist", name, script)
			}
		}
	}
}
