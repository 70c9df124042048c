package backup

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/kv/codec"
)

var samples = []record{
	{KeyValue: kv.KeyValue{Key: kv.Key("a"), Value: []byte("1"), Lease: -3}, expires: 5},
	{KeyValue: kv.KeyValue{Key: kv.Key("b")}, deleted: true},
	{KeyValue: kv.KeyValue{Key: kv.Key("c"), ModRevision: 9, CreateRevision: 2, Version: 3}},
}

// sample is a backup with a file for each record.
func sample(t testing.TB, id uint64) layer {
	k := &keyspace{ID: 1, Name: "default", Scheme: kv.SchemeRange}
	w := writer{layer: layer{k, &manifest{ID: id, Timestamp: 1, Keyspaces: []*keyspace{k}, dir: t.TempDir()}}, limit: 1}
	for i := range samples {
		must(t, w.add(&samples[i]))
	}
	must(t, w.finish(nil))
	k.Files = w.done
	must(t, w.backup.write(manifestName))
	return w.layer
}

func TestFormatStays(t *testing.T) {
	c, err := Open(t.Context(), filepath.Join("testdata", "format1"), "", nil, Options{})
	must(t, err)
	if got, want := sample(t, 1).Files, c.newest.Keyspaces[0].Files; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestEveryDamageIsNamed(t *testing.T) {
	l, other := sample(t, 1), sample(t, 2)
	open := func() error {
		_, err := Open(t.Context(), l.backup.dir, "", nil, Options{})
		return err
	}
	for _, path := range []string{l.path(&l.Files[0]), filepath.Join(l.backup.dir, manifestName)} {
		sound, err := os.ReadFile(path)
		must(t, err)
		for i := range sound {
			flipped := bytes.Clone(sound)
			flipped[i] ^= 1
			for _, b := range [][]byte{flipped, sound[:max(i-1, 0)], append(sound[:len(sound):len(sound)], 'x')} {
				must(t, os.Remove(path))
				must(t, os.WriteFile(path, b, 0o600))
				refused(t, open(), kv.Corruption, path)
			}
		}
		must(t, os.WriteFile(path, sound, 0o600))
		must(t, open())
	}
	must(t, os.Rename(other.path(&l.Files[0]), l.path(&l.Files[0])))
	must(t, os.Rename(l.path(&l.Files[1]), l.path(&l.Files[2])))
	refused(t, open(), kv.Corruption, "0.kvb belongs to another", "1.kvb is missing", "2.kvb belongs to another")
	_, err := decodeManifest("", []byte(`{"kvd_backup": 2}`))
	refused(t, err, kv.TooNew)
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
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var framed []byte
		var crc uint32
		for _, block := range [][]byte{{blockHead}, b, {blockEnd}} {
			crc = crc32.Update(crc, castagnoli, block)
			framed = append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(framed, uint32(len(block))), crc), block...)
		}
		for _, in := range [][]byte{b, framed} {
			r := reader{in: bytes.NewReader(in)}
			err := r.all([]byte{blockHead}, func(x record) bool {
				again := codec.NewReader(x.append(nil))
				if y := decodeRecord(&again); !again.Done() || !bytes.Equal(y.append(nil), x.append(nil)) {
					t.Errorf("%+v becomes %+v", x, y)
				}
				return true
			})
			if err != nil {
				refused(t, err, kv.Corruption)
			}
		}
	})
}

func FuzzManifest(f *testing.F) {
	l := sample(f, 1)
	body, _ := json.Marshal(l.backup)
	f.Add(body)
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeManifest("", b)
		m, err := decodeManifest("", seal(b))
		if err != nil || m.Base != nil { // which names any path
			return
		}
		m.dir = l.backup.dir
		for _, k := range m.Keyspaces {
			s, err := stackOf(k, &[]*manifest{m}, nil)
			if err != nil {
				continue
			}
			for _, p := range (&target{from: s}).pieces() {
				for x, err := range s.merged(p.span) {
					if err == nil && !p.span.Contains(x.Key) {
						t.Errorf("%q is outside of %q", x.Key, p.span)
					}
				}
			}
		}
	})
}
