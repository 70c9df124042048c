package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/kv"
)

const (
	format       = 2
	manifestName = "manifest.json"
	// planName is the file name of an incomplete backup's manifest. That manifest lists only the
	// data files of revisioned keyspaces.
	planName = "plan.json"
)

// manifest describes a backup. It is part of the stored format.
type manifest struct {
	ID            uint64       `json:"id,string"`
	Cluster       uint64       `json:"cluster,string"`
	Timestamp     kv.Timestamp `json:"timestamp,string"`
	Timeline      uint64       `json:"timeline,string,omitempty"` // of Timestamp
	Base          *base        `json:"base,omitempty"`
	Only          string       `json:"only,omitempty"` // the keyspace selected with --keyspace
	WithoutExpiry bool         `json:"without_expiry,omitempty"`
	Keyspaces     []*keyspace  `json:"keyspaces"`
	// Skipped names the keyspaces that were being imported, or were dropped during the backup.
	Skipped []string `json:"skipped,omitempty"`
	// Lifetimes is set if the cluster stored lifetimes with the keys, so that the records hold them.
	Lifetimes bool `json:"lifetimes,omitempty"`
	// Index holds the entries of the expiry index of an older cluster. In format 1, the records hold them.
	Index *keyspace `json:"expiry,omitempty"`
	Users []user    `json:"users,omitempty"`
	// Recipients is the fingerprint of the public keys of an encrypted backup. Sealed is then the
	// whole manifest, encrypted, and the other fields omit everything that public removes.
	Recipients string `json:"recipients,omitempty"`
	Sealed     []byte `json:"sealed,omitempty"`

	dir    blob.Dir
	keys   keyring
	format int
	verify func(context.Context) error // if set, it must succeed before a data file is stored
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
	Replicas  int           `json:"replicas,omitempty"`
	Bounds    [][]byte      `json:"bounds,omitempty"` // partition start keys, except the first
	// Partitions are the IDs of the partitions that start at Bounds. A plan has them instead of
	// Bounds, because it must be readable without a private key.
	Partitions []kv.PartitionID `json:"partitions,omitempty"`
	Quota      int64            `json:"quota,omitempty"`
	Etcd       *kv.EtcdAuth     `json:"etcd_auth,omitempty"`
	// LookedUp is set for an expiry index whose entries were found through their keys. It has one range.
	LookedUp bool `json:"looked_up,omitempty"`
	// After is the base's timestamp or revision if the files hold only the changes since then.
	After   uint64   `json:"after,string,omitempty"`
	History *history `json:"history,omitempty"` // revisioned keyspaces only
	Files   []file   `json:"files"`             // in key or revision order

	Restriction restriction `json:"restriction,omitzero"`
}

type history struct {
	Revision  kv.Revision `json:"revision"`
	Compacted kv.Revision `json:"compacted"`
	// Exact reports whether the keyspace was at Revision when the backup's timestamp was allocated.
	// If not, Revision in a plan is an upper bound.
	Exact bool `json:"exact"`
	// Until is set if revisions were left out because they may be later than the backup's timestamp.
	// The history has every write that was acknowledged before Until.
	Until  kv.Timestamp                 `json:"until,string,omitempty"`
	Leases map[kv.LeaseID]time.Duration `json:"leases_ns,omitempty"`
	Gaps   kv.RevisionGaps              `json:"gaps,omitempty"`
	Keep   kv.AutoCompaction            `json:"auto_compaction,omitzero"`
}

// file describes a data file. In format 2, Start and End are stored only in the file itself.
type file struct {
	Range int    `json:"range"`
	Part  int    `json:"part"`
	Start []byte `json:"start,omitempty"`
	End   []byte `json:"end,omitempty"`
	Keys  int64  `json:"keys"`
	Bytes int64  `json:"bytes"`
	Raw   int64  `json:"raw,omitempty"` // size before compression
	CRC   uint32 `json:"crc32c"`
}

func (f *file) span() kv.Span { return kv.Span{Start: f.Start, End: f.End} }

func (k *keyspace) definition() kv.Keyspace {
	return kv.Keyspace{ID: k.ID, Name: k.Name, Scheme: k.Scheme, Partitions: k.Buckets, Retention: k.Retention}
}

// between returns the spans into which bounds divide all keys.
func between(bounds [][]byte) []kv.Span {
	spans := make([]kv.Span, len(bounds)+1)
	for i, b := range bounds {
		spans[i].End = b
		spans[i+1].Start = b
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

// all returns the keyspaces and the expiry index.
func (m *manifest) all() []*keyspace {
	if m.Index == nil {
		return m.Keyspaces
	}
	return append(slices.Clip(m.Keyspaces), m.Index)
}

func (m *manifest) summary() Summary {
	s := Summary{Timestamp: m.Timestamp, Keyspaces: len(m.Keyspaces)}
	for _, k := range m.all() {
		s.add(k)
	}
	return s
}

func (s *Summary) add(k *keyspace) {
	for i := range k.Files {
		s.Files++
		s.Bytes += k.Files[i].Bytes
		if k.Name != kv.KeyspaceExpiry {
			s.Keys += k.Files[i].Keys
		}
	}
}

// rawBytes returns the size of the keyspace's files before compression.
func (k *keyspace) rawBytes() (n int64) {
	for i := range k.Files {
		n += cmp.Or(k.Files[i].Raw, k.Files[i].Bytes)
	}
	return n
}

// envelope wraps a manifest in its file, adding a format version and a checksum.
type envelope struct {
	Format int             `json:"kvd_backup"`
	CRC    uint32          `json:"crc32c"` // over the exact bytes of Backup
	Backup json.RawMessage `json:"backup"`
}

func wrap(body []byte) []byte {
	return fmt.Appendf(nil, "{\"kvd_backup\": %d, \"crc32c\": %d, \"backup\": %s}\n",
		format, crc32.Checksum(body, castagnoli), body)
}

// unwrap verifies an envelope, decodes its contents into v, and returns its format version.
func unwrap(path string, b []byte, v any) (int, error) {
	var e envelope
	switch err := json.Unmarshal(b, &e); {
	case err != nil || e.Format <= 0:
		return 0, damaged(path, "is damaged or was not written by kvcli backup")
	case e.Format > format:
		return 0, kv.Errorf(kv.TooNew, "%s has format version %d, but this kvcli supports only version %d: it is damaged, or needs a newer kvcli", path, e.Format, format)
	case e.CRC != crc32.Checksum(e.Backup, castagnoli):
		return 0, damaged(path, "is damaged: its checksum is wrong")
	case json.Unmarshal(e.Backup, v) != nil:
		return 0, damaged(path, "is damaged: it does not describe a valid backup")
	}
	return e.Format, nil
}

// public returns a copy of the manifest without keys, users and roles.
func (m *manifest) public() *manifest {
	strip := func(k keyspace) *keyspace {
		k.Bounds = nil
		k.Etcd = nil
		return &k
	}
	p := *m
	p.Users = nil
	p.Keyspaces = nil
	for _, k := range m.Keyspaces {
		p.Keyspaces = append(p.Keyspaces, strip(*k))
	}
	if m.Index != nil {
		p.Index = strip(*m.Index)
	}
	return &p
}

// encode returns the contents of the manifest's file.
func (m *manifest) encode() []byte {
	body, _ := json.MarshalIndent(m, "", " ") // every field can be encoded
	return wrap(body)
}

// sealed returns the manifest in the form in which it is stored.
func (m *manifest) sealed() (_ *manifest, err error) {
	if m.Recipients == "" {
		return m, nil
	}
	p := m.public()
	p.Sealed, err = m.keys.encrypt(m.encode())
	return p, err
}

// unsealed is the inverse of sealed.
func (m *manifest) unsealed() (*manifest, error) {
	if m.Recipients == "" {
		return m, nil
	}
	path := m.dir.Path(manifestName)
	b, err := m.keys.decrypt(m.Sealed)
	if err != nil {
		return nil, m.keys.explain(path, err)
	}
	whole, err := decodeManifest(path, b)
	if err != nil {
		return nil, err
	}
	whole.dir = m.dir
	whole.keys = m.keys
	if whole.ID != m.ID {
		return nil, damaged(path, "is damaged: its encrypted part belongs to another backup")
	}
	return whole, nil
}

// readManifest returns a manifest or plan without decrypting it.
func (r *run) readManifest(ctx context.Context, dir blob.Dir, name string) (*manifest, error) {
	b, err := dir.Read(ctx, name)
	if err != nil {
		return nil, err
	}
	m, err := decodeManifest(dir.Path(name), b)
	if err == nil {
		m.dir = dir
		m.keys = r.keys
	}
	return m, err
}

func decodeManifest(path string, b []byte) (_ *manifest, err error) {
	m := new(manifest)
	if m.format, err = unwrap(path, b, m); err != nil {
		return nil, err
	}
	if !m.valid() {
		return nil, damaged(path, "is damaged: it does not describe a valid backup")
	}
	return m, nil
}

func (m *manifest) valid() bool {
	names := map[string]bool{"": true}
	for _, k := range m.all() {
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
