package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	format       = 1
	manifestName = "manifest.json"
	// planName is the file name of an incomplete backup's manifest. That manifest lists only the
	// data files of revisioned keyspaces.
	planName = "plan.json"
	partial  = ".tmp" // suffix of a file that is being written
)

// manifest describes a backup. It is part of the stored format.
type manifest struct {
	ID            uint64       `json:"id,string"`
	Cluster       uint64       `json:"cluster,string"`
	Timestamp     kv.Timestamp `json:"timestamp,string"`
	Base          *base        `json:"base,omitempty"`
	Only          string       `json:"only,omitempty"` // the keyspace selected with --keyspace
	WithoutExpiry bool         `json:"without_expiry,omitempty"`
	Keyspaces     []*keyspace  `json:"keyspaces"`

	dir string
}

// base identifies the backup that an incremental backup builds on.
type base struct {
	ID    uint64   `json:"id,string"`
	Paths []string `json:"paths"` // its relative and absolute path
}

type keyspace struct {
	ID        kv.KeyspaceID `json:"id"`
	Name      string        `json:"name"`
	Scheme    kv.Scheme     `json:"scheme"`
	Buckets   int           `json:"buckets,omitempty"`
	Retention time.Duration `json:"retention_ns"`
	Bounds    [][]byte      `json:"bounds,omitempty"` // partition start keys, except the first
	// After is the base's timestamp or revision if the files hold only the changes since then.
	After   uint64   `json:"after,string,omitempty"`
	History *history `json:"history,omitempty"` // revisioned keyspaces only
	Files   []file   `json:"files"`             // in key or revision order
}

type history struct {
	Revision  kv.Revision `json:"revision"`
	Compacted kv.Revision `json:"compacted"`
	// Exact reports whether the keyspace was at Revision when the backup's timestamp was allocated.
	// If not, Revision in a plan is an upper bound.
	Exact  bool                         `json:"exact"`
	Leases map[kv.LeaseID]time.Duration `json:"leases_ns,omitempty"`
	Gaps   kv.RevisionGaps              `json:"gaps,omitempty"`
	Keep   kv.AutoCompaction            `json:"auto_compaction,omitzero"`
}

type file struct {
	Range int    `json:"range"`
	Part  int    `json:"part"`
	Start []byte `json:"start,omitempty"`
	End   []byte `json:"end,omitempty"`
	Keys  int64  `json:"keys"`
	Bytes int64  `json:"bytes"`
	CRC   uint32 `json:"crc32c"`
}

func (f *file) span() kv.Span { return kv.Span{Start: f.Start, End: f.End} }

func (k *keyspace) fileName(f *file) string {
	return fmt.Sprintf("%08x-%06d-%06d.kvb", uint32(k.ID), f.Range, f.Part)
}

func (k *keyspace) definition() kv.Keyspace {
	return kv.Keyspace{ID: k.ID, Name: k.Name, Scheme: k.Scheme, Partitions: k.Buckets, Retention: k.Retention}
}

// between returns the spans into which bounds divide all keys.
func between(bounds [][]byte) []kv.Span {
	spans := make([]kv.Span, len(bounds)+1)
	for i, b := range bounds {
		spans[i].End, spans[i+1].Start = b, b
	}
	return spans
}

// find returns the keyspace with the given ID, or nil. It matches by ID because a dropped and
// recreated keyspace is a different keyspace. m may be nil.
func (m *manifest) find(id kv.KeyspaceID) *keyspace {
	for i := 0; m != nil && i < len(m.Keyspaces); i++ {
		if m.Keyspaces[i].ID == id {
			return m.Keyspaces[i]
		}
	}
	return nil
}

func (m *manifest) summary() Summary {
	s := Summary{Timestamp: m.Timestamp, Keyspaces: len(m.Keyspaces)}
	for _, k := range m.Keyspaces {
		s.add(k)
	}
	return s
}

func (s *Summary) add(k *keyspace) {
	for i := range k.Files {
		s.Files++
		s.Keys += k.Files[i].Keys
		s.Bytes += k.Files[i].Bytes
	}
}

// envelope wraps a manifest in its file, adding a format version and a checksum.
type envelope struct {
	Format int             `json:"kvd_backup"`
	CRC    uint32          `json:"crc32c"` // over the exact bytes of Backup
	Backup json.RawMessage `json:"backup"`
}

func seal(body []byte) []byte {
	return fmt.Appendf(nil, "{\"kvd_backup\": %d, \"crc32c\": %d, \"backup\": %s}\n", format, crc32.Checksum(body, castagnoli), body)
}

func (m *manifest) write(name string) error {
	body, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return err
	}
	path := filepath.Join(m.dir, name)
	f, err := createPartial(path)
	if err != nil {
		return err
	}
	if _, err := f.Write(seal(body)); err != nil {
		return errors.Join(err, f.Close())
	}
	return publish(f, path)
}

func readManifest(dir, name string) (*manifest, error) {
	path := filepath.Join(dir, name)
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(path, b)
	if err == nil {
		m.dir = dir
	}
	return m, err
}

func decodeManifest(path string, b []byte) (*manifest, error) {
	var e envelope
	m := new(manifest)
	switch err := json.Unmarshal(b, &e); {
	case err != nil || e.Format <= 0:
		return nil, damaged(path, "is damaged or is not a kvd backup manifest")
	case e.Format > format:
		return nil, kv.Errorf(kv.TooNew, "%s has format version %d, but this kvcli supports only version %d: use a newer kvcli", path, e.Format, format)
	case e.CRC != crc32.Checksum(e.Backup, castagnoli):
		return nil, damaged(path, "is damaged: its checksum is wrong")
	case json.Unmarshal(e.Backup, m) != nil || !m.valid():
		return nil, damaged(path, "is damaged: it does not describe a valid backup")
	}
	return m, nil
}

func (m *manifest) valid() bool {
	names := map[string]bool{"": true}
	for _, k := range m.Keyspaces {
		if k == nil || names[k.Name] || !k.valid() || k.After != 0 && m.Base == nil {
			return false
		}
		names[k.Name] = true
	}
	return m.Timestamp != 0
}

func (k *keyspace) valid() bool {
	var last, end []byte
	for _, b := range k.Bounds {
		if bytes.Compare(last, b) >= 0 {
			return false
		}
		last = b
	}
	for i := range k.Files { // the files must be contiguous
		if !bytes.Equal(k.Files[i].Start, end) {
			return false
		}
		end = k.Files[i].End
	}
	return len(end) == 0 && k.Scheme >= kv.SchemeRange && k.Scheme <= kv.SchemeRevisioned &&
		(k.Scheme == kv.SchemeHash) == (k.Buckets > 0) && (k.Scheme == kv.SchemeRevisioned) == (k.History != nil) &&
		(k.History == nil || k.History.Gaps.Valid(k.History.Revision))
}

func damaged(path, why string, args ...any) error {
	return kv.Errorf(kv.Corruption, "%s %s", path, fmt.Sprintf(why, args...))
}
