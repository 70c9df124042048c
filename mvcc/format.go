package mvcc

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// FormatVersion is the version of the engine format (see docs/format.md). This binary reads and
// writes only this version.
const FormatVersion = 2

// The format file is separate from Pebble's files so that it can be checked before opening Pebble,
// whose own format may also be too new. Its layout is [magic, 8][version, 4][CRC32C of both, 4].
const (
	formatFileName  = "KVD-FORMAT"
	formatMagic     = "kvdmvcc\n"
	formatFileBytes = len(formatMagic) + 4 + 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func encodeFormat(version uint32) []byte {
	b := append(make([]byte, 0, formatFileBytes), formatMagic...)
	b = binary.BigEndian.AppendUint32(b, version)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeFormat(b []byte) (uint32, error) {
	n := formatFileBytes - 4
	if len(b) != formatFileBytes || string(b[:len(formatMagic)]) != formatMagic ||
		crc32.Checksum(b[:n], castagnoli) != binary.BigEndian.Uint32(b[n:]) {
		return 0, kv.Errorf(kv.Corruption,
			"format file %s (%d bytes) is damaged; restore it from a node that runs the same version, or replace this store",
			formatFileName, len(b))
	}
	return binary.BigEndian.Uint32(b[len(formatMagic):]), nil
}

// checkFormat rejects a store with a different format version. In an empty directory it creates the
// format file.
func checkFormat(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, formatFileName)
	b, err := readFile(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		return createFormat(fs, dir, path)
	}
	if err != nil {
		return wrapError("reading "+path, err)
	}
	v, err := decodeFormat(b)
	if err != nil {
		return err
	}
	switch {
	case v > FormatVersion:
		return kv.Errorf(kv.Denied,
			"store %s has format version %d, but this binary supports only versions up to %d; start the newer binary that wrote it", dir, v, FormatVersion)
	case v < FormatVersion:
		return kv.Errorf(kv.Invalid,
			"store %s has format version %d, but this binary requires version %d and cannot convert it; export the data with the binary that wrote it, then import it", dir, v, FormatVersion)
	}
	return nil
}

// createFormat writes the format file. The directory must not contain any Pebble files yet.
func createFormat(fs vfs.FS, dir, path string) error {
	names, err := fs.List(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return wrapError("listing "+dir, err)
	}
	tmp := path + ".tmp"
	for _, name := range names {
		if name != fs.PathBase(tmp) && !kv.Litter(name) {
			return kv.Errorf(kv.Invalid,
				"directory %s is not a kvd store: it contains %s but no %s; use an empty directory",
				dir, name, formatFileName)
		}
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return wrapError("creating "+dir, err)
	}
	if err := syncDir(fs, fs.PathDir(dir)); err != nil {
		return wrapError("syncing the parent of "+dir, err)
	}
	if err := writeFileSync(fs, tmp, encodeFormat(FormatVersion)); err != nil {
		return wrapError("writing "+tmp, err)
	}
	if err := fs.Rename(tmp, path); err != nil {
		return wrapError("renaming "+tmp, err)
	}
	return wrapError("syncing "+dir, syncDir(fs, dir))
}

func readFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

func writeFileSync(fs vfs.FS, path string, b []byte) error {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func syncDir(fs vfs.FS, dir string) error {
	if dir == "" {
		dir = "."
	}
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
