package cli

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func TestCompressedSources(t *testing.T) {
	packers := map[string]func(io.Writer) io.WriteCloser{
		"gzip": func(w io.Writer) io.WriteCloser { z := gzip.NewWriter(w); z.Name = "table.csv"; return z },
		"zstd": func(w io.Writer) io.WriteCloser { z, _ := zstd.NewWriter(w); return z },
	}
	for format, packer := range packers {
		// Each part is a member or frame of its own, as after cat.
		pack := func(parts ...string) string {
			var b bytes.Buffer
			for _, part := range parts {
				w := packer(&b)
				if _, err := io.WriteString(w, part); err != nil || w.Close() != nil {
					t.Fatal(err)
				}
			}
			return b.String()
		}
		lines := pack(`{"key":"a","value":"1"}`+"\n", `{"key":"b","value":"2"}`)
		if got := newTestApp(lines).must(t, "import", "--jsonl", "-"); !strings.Contains(got, `"imported":2`) {
			t.Errorf("%s from a pipe: %s", format, got)
		}
		first, second := pack("key,value\na,1\n"), pack("b,22222222\n")
		table, path := first+second, filepath.Join(t.TempDir(), "table")
		for cut := range len(table) - 4 { // shorter files do not show their format
			if cut == len(second) {
				continue
			}
			if err := os.WriteFile(path, []byte(table[:len(table)-cut]), 0o666); err != nil {
				t.Fatal(err)
			}
			a := newTestApp("")
			out, talk, code := a.run("import", "--csv", path)
			if cut == 0 && !strings.Contains(out, `"imported":2`) || cut > 0 && (code == 0 || a.keys(t) > 0 || !strings.Contains(talk, fmt.Sprint("unpack the ", format))) {
				t.Errorf("%s without its last %d bytes: %d, %s%s", format, cut, code, out, talk)
			}
		}
	}
}

// importFile runs an import from a regular file.
func importFile(t *testing.T, flag string, content []byte) (talk string, code, writes int) {
	path := filepath.Join(t.TempDir(), "rows")
	if err := os.WriteFile(path, content, 0o666); err != nil {
		t.Fatal(err)
	}
	a := newTestApp("")
	_, talk, code = a.run("import", flag, path)
	return talk, code, a.keys(t)
}

// gzipped returns a gzip member in which the text is stored as it is.
func gzipped(text string) []byte {
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.NoCompression)
	_, _ = io.WriteString(z, text) // a buffer does not fail
	_ = z.Close()
	return b.Bytes()
}

func TestDamagedArchiveWritesNothing(t *testing.T) {
	text := `{"key":"a","value":"100"}` + "\n" + strings.Repeat(`{"key":"b","value":"2"}`+"\n", 10_000)
	z, _ := zstd.NewWriter(nil)
	for format, file := range map[string][]byte{"gzip": gzipped(text), "zstd": z.EncodeAll([]byte(text), nil)} {
		for _, damage := range []string{"900", "\xff00"} { // a valid row, and one that suggests another encoding
			for _, flag := range []string{"--jsonl", "--json"} {
				talk, code, writes := importFile(t, flag, bytes.Replace(file, []byte("100"), []byte(damage), 1))
				if code == 0 || writes > 0 || !strings.Contains(talk, "unpack the "+format) {
					t.Errorf("%s, %s with %q: exit code %d after %d writes: %s", format, flag, damage, code, writes, talk)
				}
			}
		}
	}
}

func TestEndOfGzipMember(t *testing.T) {
	const row = `{"key":"a","value":"1"}` + "\n"
	member, empty := string(gzipped(row)), strings.Repeat(string(gzipped("")), 200)
	for tail, want := range map[string]string{
		"\x00\x00\x00":  "damaged",
		empty:           "",
		"\n":            "damaged",
		"\x00" + member: "damaged",
		member[:1]:      "truncated",
	} {
		talk, code, writes := importFile(t, "--jsonl", []byte(member+tail))
		if (code == 0) != (want == "") || (writes == 1) != (want == "") || !strings.Contains(talk, want) {
			t.Errorf("with %.20q: exit code %d after %d writes: %s", tail, code, writes, talk)
		}
	}
}

func TestOtherArchivesAreRefused(t *testing.T) {
	var archive bytes.Buffer
	if err := tar.NewWriter(&archive).WriteHeader(&tar.Header{Name: "table.csv"}); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		"\xfd7zXZ\x00\x00\x04\xe6\xd6":         "an archive",
		"BZh91AY&SY\x00\x00":                   "an archive",
		"\x04\x22\x4d\x18\x64\x40\xa7":         "an archive",
		"\x28\xb5\x2f\xfd\x04\xa8\x01\x00\x00": "--long=31",
		archive.String():                       "an archive",
		string(gzipped(archive.String())):      "an archive",
	} {
		if talk, code, _ := importFile(t, "--csv", []byte(file)); code == 0 || !strings.Contains(talk, want) {
			t.Errorf("want %q, got exit code %d: %s", want, code, talk)
		}
	}
}

func TestZstdAfterEverySkippableFrame(t *testing.T) {
	z, _ := zstd.NewWriter(nil)
	for low := range byte(16) {
		file := z.EncodeAll([]byte("rows"), []byte{0x50 | low, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 0xff})
		if got, err := io.ReadAll(unpacked(bytes.NewReader(file))); err != nil || string(got) != "rows" {
			t.Errorf("after the magic number %#x: %q, %v", file[:4], got, err)
		}
	}
}

// The window of a single segment is its content size, here 140 MiB.
func TestLargeZstdSegmentNamesTheRemedy(t *testing.T) {
	_, err := io.ReadAll(unpacked(strings.NewReader("\x28\xb5\x2f\xfd\xa0\x00\x00\xc0\x08\x01\x00\x00")))
	if err == nil || !strings.Contains(err.Error(), "--long=31") {
		t.Errorf("got %v", err)
	}
}
