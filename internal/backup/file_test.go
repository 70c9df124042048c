package backup

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

var samples = []record{
	{KeyValue: kv.KeyValue{Key: kv.Key("a"), Value: []byte("1"), Lease: -3}, expires: 5},
	{KeyValue: kv.KeyValue{Key: kv.Key("b")}, deleted: true},
	{KeyValue: kv.KeyValue{Key: kv.Key("c"), ModRevision: 9, CreateRevision: 2, Version: 3}},
}

// sample is a backup with a file for each record.
func sample(t testing.TB, id uint64, o Options) layer {
	keys, err := parseKeys(o.EncryptTo, nil)
	must(t, err)
	k := &keyspace{ID: 1, Name: "default", Scheme: kv.SchemeRange}
	m := &manifest{ID: id, Timestamp: 1, Keyspaces: []*keyspace{k}, Recipients: keys.fingerprint, dir: dirAt(t, t.TempDir()), keys: keys, format: format}
	w := writer{layer: layer{k, m}, limit: 1}
	for i := range samples {
		must(t, w.add(t.Context(), &samples[i]))
	}
	l, err := w.finishLayer(t.Context())
	must(t, err)
	must(t, m.complete(t.Context()))
	return l
}

func TestFormatStays(t *testing.T) {
	for _, name := range []string{"format1", "format2"} {
		c, err := Open(t.Context(), filepath.Join("testdata", name), "", nil, Options{})
		must(t, err)
		var got, want []byte
		must(t, c.sources[0].from.eachChange(t.Context(), func(x *record) error { got = x.append(got); return nil }))
		for i := range samples {
			want = samples[i].append(want)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

// everyDamageIsNamed flips bytes of a file, truncates it and extends it.
func everyDamageIsNamed(t testing.TB, path string, stride int, open func() error) {
	sound, err := os.ReadFile(path)
	must(t, err)
	for i := 0; i < len(sound); i += stride {
		flipped := bytes.Clone(sound)
		flipped[i] ^= 1
		for _, b := range [][]byte{flipped, sound[:max(i-1, 0)]} {
			must(t, os.Remove(path))
			must(t, os.WriteFile(path, b, 0o600))
			if err := open(); kv.KindOf(err) != kv.TooNew { // the format version has no checksum
				refused(t, err, kv.Corruption, path)
			}
		}
	}
	must(t, os.WriteFile(path, append(bytes.Clone(sound), 'x'), 0o600))
	refused(t, open(), kv.Corruption, path)
	must(t, os.WriteFile(path, sound, 0o600))
	must(t, open())
}

func TestEveryDamageIsNamed(t *testing.T) {
	public, private := withKey(t)
	for stride, o := range map[int]Options{1: {}, 7: public} {
		l, other := sample(t, 1, o), sample(t, 2, o)
		open := func() error {
			_, err := Open(t.Context(), l.backup.dir.String(), "", nil, private)
			return err
		}
		everyDamageIsNamed(t, l.path(&l.Files[0]), stride, open)
		everyDamageIsNamed(t, l.backup.dir.Path(manifestName), 3*stride-2, open)
		must(t, os.Rename(other.path(&l.Files[0]), l.path(&l.Files[0])))
		must(t, os.Rename(l.path(&l.Files[1]), l.path(&l.Files[2])))
		refused(t, open(), kv.Corruption, "0.kvb belongs to another", "1.kvb is missing", "2.kvb belongs to another")
	}
	_, err := decodeManifest("", []byte(`{"kvd_backup": 3}`))
	refused(t, err, kv.TooNew)
}

// A restore keeps the bounds of all files, so they must not refer to the buffers of blocks.
func TestBoundsRetainNoBlock(t *testing.T) {
	w := newScratch(keyring{}).writer(&keyspace{})
	value := make([]byte, blockBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value[:blockBytes/2])
	must(t, w.add(t.Context(), &record{KeyValue: kv.KeyValue{Key: kv.Key("a"), Value: value}}))
	must(t, w.add(t.Context(), &record{KeyValue: kv.KeyValue{Key: kv.Key("b"), Value: make([]byte, 1000)}}))
	must(t, w.finish(t.Context(), []byte("z")))
	span, err := w.read(t.Context(), &w.done[0], func(*record) error { return nil })
	if must(t, err); string(span.End) != "z" || cap(span.End) > 100 {
		t.Errorf("the bound %q retains %d bytes", span.End, cap(span.End))
	}
}

func TestWrongKeysAreNamed(t *testing.T) {
	public, private := withKey(t)
	_, other := withKey(t)
	dir := sample(t, 1, public).backup.dir.String()
	_, err := Open(t.Context(), dir, "", nil, Options{})
	refused(t, err, kv.Denied, dir, "--identity")
	_, err = Open(t.Context(), dir, "", nil, other)
	refused(t, err, kv.Denied, dir, "another key")
	_, err = parseKeys(private.Identities, nil)
	if refused(t, err, kv.Invalid, "public key"); strings.Contains(err.Error(), "SECRET") {
		t.Errorf("the error repeats the private key: %v", err)
	}
}

func TestSorterNeedsFewRuns(t *testing.T) {
	s, want := newRun(Options{sortBytes: 1}).newSorter(keyring{}, takeNewer), map[string]kv.Timestamp{}
	for i := range kv.Timestamp(2*sortFanIn*sortFanIn + 3) {
		x := record{KeyValue: kv.KeyValue{Key: numbered(rand.IntN(200))}, written: i + 1}
		if want[string(x.Key)] = x.written; i == sortFanIn*sortFanIn {
			s.limit = 1000
		}
		if must(t, s.add(t.Context(), x)); len(s.runs) >= 2*sortFanIn {
			t.Fatalf("%d runs", len(s.runs))
		}
	}
	order := slices.Sorted(maps.Keys(want))
	must(t, s.each(t.Context(), func(x *record) error {
		if string(x.Key) != order[0] || x.written != want[order[0]] {
			t.Fatalf("%s@%d, want %s@%d", x.Key, x.written, order[0], want[order[0]])
		}
		order = order[1:]
		return nil
	}))
	if len(order) > 0 {
		t.Errorf("%d keys are missing", len(order))
	}
}

func TestBoundsAreThinned(t *testing.T) {
	for _, c := range []struct{ n, bytes, want int }{{4095, 8, 4095}, {4096, 8, 2048}, {300, kv.KeyBytesMax, 100}} {
		bounds := make([][]byte, c.n)
		for i := range bounds {
			bounds[i] = make([]byte, c.bytes)
		}
		if got := len(thinBounds(bounds)); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

// The input is read as a file, and as a block with the right checksum.
func FuzzFile(f *testing.F) {
	for i := range samples {
		f.Add(samples[i].append([]byte{blockRecords}))
		f.Add(compressor().EncodeAll(samples[i].append(nil), []byte{blockCompressed}))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var framed []byte
		var crc uint32
		for _, block := range [][]byte{{blockHead, 0}, b, {blockEnd}} {
			crc = crc32.Update(crc, castagnoli, block)
			framed = append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(framed, uint32(len(block))), crc), block...)
		}
		for _, in := range [][]byte{b, framed} {
			r := reader{in: bytes.NewReader(in)}
			err := r.all([]byte{blockHead}, func(x *record) error {
				again := codec.NewReader(x.append(nil))
				if y := decodeRecord(&again); !again.Done() || !bytes.Equal(y.append(nil), x.append(nil)) {
					t.Errorf("%+v becomes %+v", x, y)
				}
				return nil
			})
			if err != nil {
				refused(t, err, kv.Corruption)
			}
		}
	})
}

func FuzzManifest(f *testing.F) {
	l := sample(f, 1, Options{})
	body, _ := json.Marshal(l.backup)
	f.Add(body)
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeManifest("", b)
		m, err := decodeManifest("", wrap(b))
		if err != nil || m.Base != nil { // which names any path
			return
		}
		m.dir = l.backup.dir
		for _, k := range m.Keyspaces {
			s, err := newRun(small).stackOf(t.Context(), k, &[]*manifest{m}, nil)
			if err != nil {
				continue
			}
			for _, p := range (&target{source: source{from: s}, spans: []kv.Span{{}}}).pieces() {
				for x, err := range p.wanted(t.Context()) {
					if err == nil && !p.span.Contains(x.Key) {
						t.Errorf("%q is outside of %q", x.Key, p.span)
					}
				}
			}
		}
	})
}

// The input is read as a log object, and as the description of a segment with the right checksum.
func FuzzSegments(f *testing.F) {
	body, _ := json.Marshal(&segment{First: 1, Last: 1, To: 2, Files: []file{{Bytes: 3}}})
	f.Add(body)
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, in := range [][]byte{b, append(wrap(b), "abc"...)} {
			if saved := (&logChain{dir: dirAt(t, "unused")}).salvage("", in, 1); len(saved) > 0 && (saved[0].First > 1 || saved[0].Last < 1) {
				t.Fatalf("salvaged %+v instead of segment 1", saved[0])
			}
			all, err := decodeSegments("", in)
			if err == nil {
				_, err = decodeSegments("", all[0].append(nil))
				must(t, err)
			} else if kv.KindOf(err) != kv.TooNew {
				refused(t, err, kv.Corruption)
			}
		}
	})
}

// The input is read as a label, as a note, as an entry of the expiry index and as a name.
func FuzzLogParts(f *testing.F) {
	f.Add(label{Backup: 1, Keyspace: 1}.encode())
	f.Add([]byte("complete-1-2-3"))
	for _, n := range []note{{Catalog: sample(f, 1, Options{}).backup}, {Keyspace: 1, Begin: true}, {Outage: 5}} {
		f.Add([]byte(n.records(1)[0].Value))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, s := &logChain{dir: dirAt(t, "unused")}, &segment{ID: 1, Files: []file{{}}, inline: b}
		if err := c.inspect(s); err != nil {
			refused(t, err, kv.Corruption)
		}
		numbers(completeName, string(b))
		w := &writer{layer: c.layer(s, keyring{}), limit: fileBytesDefault}
		must(t, w.add(t.Context(), &record{KeyValue: kv.KeyValue{Value: b}, written: 1}))
		l, err := w.close(nil, true)
		must(t, err)
		s.Files, s.inline = []file{l.file()}, w.out.Bytes()
		p := &replay{opener: &opener{run: newRun(small), Chain: &Chain{}}, at: 1, selected: map[kv.KeyspaceID]bool{}, logged: map[kv.KeyspaceID]*loggedKeyspace{}}
		if err := c.readSegment(t.Context(), s, keyring{}, nil, p.addNote); err != nil {
			refused(t, err, kv.Corruption)
		}
		(&manifest{}).needsEntry(&record{KeyValue: kv.KeyValue{Value: b}})
	})
}
