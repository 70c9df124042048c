package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/sim"
)

var (
	// functionInFile matches a reference such as "`commits.admit` in `partition/commits.go`".
	functionInFile = regexp.MustCompile("`([\\w.]+)` in `([\\w/]+\\.go)`")
	numberedStep   = regexp.MustCompile(`(?m)^\d+\. .*`)
	huntCommand    = regexp.MustCompile(`kvd-mutants sim mutants (\w+)`)
)

// functions returns the names of the functions in a Go file. That of a method is Type.Method.
func functions(t *testing.T, source string) (names []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	must(t, err)
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			name := f.Name.Name
			if f.Recv != nil {
				name = strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + name
			}
			names = append(names, name)
		}
	}
	return names
}

func TestNamedFunctionsExist(t *testing.T) {
	for _, name := range []string{"ARCHITECTURE.md", "docs/internals/patterns.md", "docs/internals/testing.md", "docs/design/timelines.md"} {
		references := functionInFile.FindAllStringSubmatch(readFile(t, name), -1)
		if len(references) == 0 {
			t.Errorf("%s names no function in the form that this test expects", name)
		}
		for _, r := range references {
			if !slices.Contains(functions(t, readFile(t, r[2])), r[1]) {
				t.Errorf("%s names %s, which %s does not declare", name, r[1], r[2])
			}
		}
	}
}

func TestTourStepsNameFunctions(t *testing.T) {
	steps := numberedStep.FindAllString(readFile(t, "ARCHITECTURE.md"), -1)
	if len(steps) == 0 {
		t.Error("ARCHITECTURE.md has no numbered steps")
	}
	for _, step := range steps {
		if !functionInFile.MatchString(step) {
			t.Errorf("this step names no function with its file: %s", step)
		}
	}
}

// TestPatternsNamePlantedBugs checks the names only. `make mutants` runs these same commands.
func TestPatternsNamePlantedBugs(t *testing.T) {
	commands := huntCommand.FindAllStringSubmatch(readFile(t, "docs/internals/patterns.md"), -1)
	if len(commands) == 0 {
		t.Error("docs/internals/patterns.md names no planted bug")
	}
	for _, m := range commands {
		if c, ok := sim.FindMutant(m[1]); !ok || c.Harmless != "" {
			t.Errorf("docs/internals/patterns.md names %s, which is not a bug that the simulator catches", m[1])
		}
	}
}
