// Command pack builds the archives of `make dist` and their SHA256SUMS from the binaries of
// `make cross`. Run it from the root of the repository:
//
//	pack -version v1.2.3 -time 1767225600 -bin bin -out dist linux/amd64 darwin/arm64
//
// It first writes the license notices and the bill of materials beside the binaries, where the
// Containerfile also finds them. With -describe, it does only that.
//
// An archive depends only on the contents of its files and on these arguments. It does not depend
// on the files' times, modes or owners, or on the machine's tar and gzip.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/doclink"
)

// release holds the settings that all archives share.
type release struct {
	version  string
	time     int64 // modification time of every file, in Unix seconds
	bin, out string
}

// file is one member of an archive.
type file struct {
	name, source string
	mode         int64
}

func main() {
	var r release
	flag.StringVar(&r.version, "version", "", "the version in the archives' names")
	flag.Int64Var(&r.time, "time", 0, "the time of all files, in Unix seconds")
	flag.StringVar(&r.bin, "bin", "bin", "the directory with OS-ARCH/kvd and OS-ARCH/kvcli")
	flag.StringVar(&r.out, "out", "dist", "the directory for the archives")
	describeOnly := flag.Bool("describe", false, "write the notices and the bill of materials, but no archives")
	flag.Parse()
	err := r.describe(flag.Args())
	if err == nil && !*describeOnly {
		err = r.write(flag.Args())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "pack:", err)
		os.Exit(1)
	}
}

// These files describe the third-party code in the binaries of one platform.
const (
	noticesFile = "THIRD_PARTY_NOTICES"
	sbomFile    = "sbom.cdx.json"
)

// describe writes noticesFile and sbomFile beside the binaries of each platform.
func (r release) describe(platforms []string) error {
	for _, platform := range platforms {
		dir := filepath.Join(r.bin, strings.ReplaceAll(platform, "/", "-"))
		var programs []program
		for _, name := range []string{"kvcli", "kvd"} {
			p, err := readProgram(filepath.Join(dir, name))
			if err != nil {
				return err
			}
			programs = append(programs, p)
		}
		licenses, err := notices(programs)
		if err != nil {
			return err
		}
		sbom, err := billOfMaterials(r.version, programs)
		if err != nil {
			return err
		}
		for name, content := range map[string][]byte{noticesFile: licenses, sbomFile: sbom} {
			name = filepath.Join(dir, name)
			// The image keeps the mode, so it must not depend on the umask.
			if err := errors.Join(os.WriteFile(name, content, 0o644), os.Chmod(name, 0o644)); err != nil {
				return err
			}
		}
	}
	return nil
}

// write creates an archive for each platform, and SHA256SUMS.
func (r release) write(platforms []string) error {
	if !regexp.MustCompile(`^[\w.+~-]+$`).MatchString(r.version) {
		return fmt.Errorf("the version %q is not valid in a file name: use a version like VERSION=v1.2.3", r.version)
	}
	if len(platforms) == 0 {
		return errors.New("no platform was given: pass one like PLATFORMS=linux/amd64")
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	docs, err := documentation()
	if err != nil {
		return err
	}
	var sums []byte
	for _, platform := range slices.Compact(slices.Sorted(slices.Values(platforms))) {
		platform = strings.ReplaceAll(platform, "/", "-")
		name := "kvd-" + r.version + "-" + platform
		archive, err := r.archive(name, append(r.files(platform), docs...))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(r.out, name+".tar.gz"), archive, 0o644); err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s.tar.gz\n", sha256.Sum256(archive), name)
	}
	fmt.Printf("%s", sums)
	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), sums, 0o644)
}

// apiFiles describe the APIs from which clients in other languages are generated.
var apiFiles = []string{"proto/apipb/api.proto", "proto/apipb/openapi.json", "proto/kvpb/kvpb.proto"}

// documentation returns apiFiles, README.md and every file that is reachable from it through
// relative links, so that all links work in the unpacked archive. A link to a directory stands for
// its README.md.
func documentation() ([]file, error) {
	var files []file
	for queue := append([]string{"README.md"}, apiFiles...); len(queue) > 0; queue = queue[1:] {
		name := queue[0]
		if info, err := os.Stat(name); err == nil && info.IsDir() {
			name = path.Join(name, "README.md")
		}
		if name == "LICENSE" || slices.ContainsFunc(files, func(f file) bool { return f.name == name }) {
			continue // already in the archive
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, fmt.Errorf("dead link in the documentation: %w", err)
		}
		files = append(files, file{name, name, 0o644})
		if path.Ext(name) == ".md" {
			for _, l := range doclink.Links(name, string(text)) {
				queue = append(queue, l.Path)
			}
		}
	}
	slices.SortFunc(files, func(a, b file) int { return strings.Compare(a.name, b.name) })
	return files, nil
}

// files returns the members of the archive for OS-ARCH, except for the documentation.
func (r release) files(platform string) []file {
	return []file{
		{"LICENSE", "LICENSE", 0o644},
		{noticesFile, filepath.Join(r.bin, platform, noticesFile), 0o644},
		{sbomFile, filepath.Join(r.bin, platform, sbomFile), 0o644},
		{"backup.env", "packaging/systemd/backup.env", 0o644},
		{"kvcli", filepath.Join(r.bin, platform, "kvcli"), 0o755},
		{"kvd", filepath.Join(r.bin, platform, "kvd"), 0o755},
		{"kvd-backup.service", "packaging/systemd/kvd-backup.service", 0o644},
		{"kvd.service", "packaging/systemd/kvd.service", 0o644},
		{"kvd.toml", "packaging/systemd/kvd.toml", 0o644},
	}
}

// archive returns a .tar.gz that contains the files under the directory dir.
func (r release) archive(dir string, files []file) ([]byte, error) {
	var out bytes.Buffer
	zipper := gzip.NewWriter(&out)
	w := tar.NewWriter(zipper)
	for _, f := range files {
		content, err := os.ReadFile(f.source)
		if err != nil {
			return nil, err
		}
		header := &tar.Header{
			Name: dir + "/" + f.name, Mode: f.mode, Size: int64(len(content)), ModTime: time.Unix(r.time, 0),
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(content); err != nil {
			return nil, err
		}
	}
	err := errors.Join(w.Close(), zipper.Close())
	return out.Bytes(), err
}
