package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// standardLibrary is the name under which vulnerability databases list Go's own packages.
const standardLibrary = "stdlib"

// module identifies a dependency.
type module struct{ path, version string }

func (m module) String() string { return m.path + "@" + m.version }

func (m module) compare(o module) int { return strings.Compare(m.String(), o.String()) }

// source locates a module and its linked packages on this machine.
type source struct {
	dir      string
	packages []string // directories at or below dir
}

// program describes a built binary.
type program struct {
	name    string
	sum     [sha256.Size]byte
	modules map[module]source
}

// readProgram returns the modules that the linker has recorded in a binary, and their sources.
func readProgram(file string) (program, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return program{}, err
	}
	info, err := buildinfo.Read(bytes.NewReader(content))
	if err != nil {
		return program{}, fmt.Errorf("%s: %w", file, err)
	}
	sources, err := findSources(info)
	if err != nil {
		return program{}, err
	}
	p := program{filepath.Base(file), sha256.Sum256(content), map[module]source{}}
	for _, d := range info.Deps {
		s, ok := sources[module{d.Path, d.Version}]
		if !ok {
			return program{}, fmt.Errorf("%s contains %s %s, which this source tree does not use: build it again", file, d.Path, d.Version)
		}
		actual := cmp.Or(d.Replace, d)
		p.modules[module{actual.Path, actual.Version}] = s
	}
	// Some distributions move Go's license out of GOROOT. golang.org/x/sys has the same files.
	var goLicense source
	for m, s := range sources {
		if m.path == "golang.org/x/sys" {
			goLicense.dir = s.dir
		}
	}
	version, _, _ := strings.Cut(strings.TrimPrefix(info.GoVersion, "go"), " ")
	p.modules[module{standardLibrary, version}] = goLicense
	return p, nil
}

// findSources lists a binary's packages for its own platform. After the build, that needs no network.
func findSources(info *buildinfo.BuildInfo) (map[module]source, error) {
	list := exec.Command("go", "list", "-buildvcs=false", "-deps", "-json=Dir,Module", info.Path)
	list.Env = os.Environ()
	list.Stderr = os.Stderr
	for _, s := range info.Settings {
		if slices.Contains([]string{"GOOS", "GOARCH", "CGO_ENABLED"}, s.Key) {
			list.Env = append(list.Env, s.Key+"="+s.Value)
		}
	}
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the packages of %s: %w", info.Path, err)
	}
	sources := map[module]source{}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p struct {
			Dir    string
			Module *struct{ Path, Version, Dir string }
		}
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		if p.Module != nil {
			m := module{p.Module.Path, p.Module.Version}
			// A vendored module reports no directory.
			vendored, err := filepath.Abs(filepath.Join("vendor", m.path))
			if err != nil {
				return nil, err
			}
			sources[m] = source{cmp.Or(p.Module.Dir, vendored), append(sources[m].packages, p.Dir)}
		}
	}
	return sources, nil
}

// allModules merges the modules of several programs.
func allModules(programs []program) map[module]source {
	all := map[module]source{}
	for _, p := range programs {
		for m, s := range p.modules {
			all[m] = source{s.dir, slices.Concat(all[m].packages, s.packages)}
		}
	}
	return all
}
