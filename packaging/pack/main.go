// Command pack makes the archives of `make dist` out of the binaries of `make cross`, and their SHA256SUMS.
// It runs in the root of the repository:
//
//	pack -version v1.2.3 -time 1767225600 -bin bin -out dist linux/amd64 darwin/arm64
//
// An archive depends on the content of its files and on these arguments alone: not on the files' times, modes or
// owners, nor on the machine's tar and gzip.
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
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// release is what all archives have in common.
type release struct {
	version  string
	time     int64 // of every file, in Unix seconds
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
	flag.StringVar(&r.bin, "bin", "bin", "the folder with OS-ARCH/kvd and OS-ARCH/kvcli")
	flag.StringVar(&r.out, "out", "dist", "the folder for the archives")
	flag.Parse()
	if err := r.write(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "pack:", err)
		os.Exit(1)
	}
}

// write makes an archive for each platform, and SHA256SUMS.
func (r release) write(platforms []string) error {
	if !regexp.MustCompile(`^[\w.+~-]+$`).MatchString(r.version) {
		return fmt.Errorf("the version %q cannot be part of a file's name: give one like VERSION=v1.2.3", r.version)
	}
	if len(platforms) == 0 {
		return errors.New("there is no platform: give one like PLATFORMS=linux/amd64")
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	var sums []byte
	for _, platform := range slices.Compact(slices.Sorted(slices.Values(platforms))) {
		platform = strings.ReplaceAll(platform, "/", "-")
		name := "kvd-" + r.version + "-" + platform
		archive, err := r.archive(name, r.files(platform))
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

// files are those of the archive for OS-ARCH.
func (r release) files(platform string) []file {
	return []file{
		{"LICENSE", "LICENSE", 0o644},
		{"README.md", "README.md", 0o644},
		{"kvcli", filepath.Join(r.bin, platform, "kvcli"), 0o755},
		{"kvd", filepath.Join(r.bin, platform, "kvd"), 0o755},
		{"kvd.service", "packaging/systemd/kvd.service", 0o644},
		{"kvd.toml", "packaging/systemd/kvd.toml", 0o644},
	}
}

// archive is a .tar.gz with the files in one folder.
func (r release) archive(folder string, files []file) ([]byte, error) {
	var out bytes.Buffer
	zipper := gzip.NewWriter(&out)
	w := tar.NewWriter(zipper)
	for _, f := range files {
		content, err := os.ReadFile(f.source)
		if err != nil {
			return nil, err
		}
		header := &tar.Header{Name: folder + "/" + f.name, Mode: f.mode, Size: int64(len(content)), ModTime: time.Unix(r.time, 0)}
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
