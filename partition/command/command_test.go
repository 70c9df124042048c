package command

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

func testCommands() []Command {
	return []Command{
		{Kind: KindWrite, Attempt: kv.Attempt{ID: testID(1), AsOf: 5}, Timestamp: 10, Versions: []Version{
			{Key: kv.Key("k"), Value: []byte("v")}, {Key: kv.Key("gone"), Tombstone: true}, {Key: kv.Key("empty"), Value: []byte{}},
		}},
		{Kind: KindGC, Timestamp: 1 << 40},
		{Kind: KindHorizon, Timestamp: 7},
		{Kind: KindDigest, Digest: 99},
		{Kind: KindDescriptor, Generation: 3, Descriptor: &kv.Descriptor{
			Partition: 7, Keyspace: 300, Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}, Generation: 4, NextReplica: 9,
			Replicas: []kv.Replica{{ID: 1, Node: 2, Role: kv.RoleVoter}, {ID: 8, Node: 3, Role: kv.RoleLearner}},
		}},
		{Kind: KindPrepare, Attempt: testAttempt(), Locks: []mvcc.Lock{
			{Attempt: testAttempt(), Key: kv.Key("k"), Strength: mvcc.Exclusive, Write: kv.WritePut, Value: []byte("v")},
			{Attempt: testAttempt(), Key: kv.Key("l"), Strength: mvcc.Exclusive, Write: kv.WriteDelete},
			{Attempt: testAttempt(), Key: kv.Key("m"), Strength: mvcc.Shared},
			{Attempt: testAttempt(), Key: kv.Key("n"), Strength: mvcc.Shared, End: kv.Key("o")},
		}},
		{
			Kind: KindRecord, Attempt: testAttempt(), Timestamp: 11, Versions: []Version{{Key: kv.Key("a"), Value: []byte("v")}},
			Participants: []mvcc.Participant{{Partition: 9, Span: kv.Span{Start: kv.Key("x"), End: kv.Key("y")}}},
		},
		{Kind: KindResolve, Attempt: kv.Attempt{ID: testID(2)}, Timestamp: 12, Locks: []mvcc.Lock{
			{Key: kv.Key("k"), Strength: mvcc.Exclusive}, {Key: kv.Key("n"), Strength: mvcc.Shared},
		}},
		{Kind: KindResolve, Attempt: kv.Attempt{ID: testID(2)}, Timestamp: 12, First: true, Locks: []mvcc.Lock{{Key: kv.Key("k"), Strength: mvcc.Exclusive}}},
		{
			Kind: KindStage, Attempt: testAttempt(), Timestamp: 12, Locks: []mvcc.Lock{
				{Attempt: testAttempt(), Key: kv.Key("k"), Strength: mvcc.Exclusive, Write: kv.WritePut, Value: []byte("v"), Staged: 12},
				{Attempt: testAttempt(), Key: kv.Key("n"), Strength: mvcc.Shared, End: kv.Key("o"), Staged: 12},
			},
			Participants: []mvcc.Participant{{Partition: 9, Term: 300, Span: kv.Span{Start: kv.Key("x"), End: kv.Key("y")}}},
		},
		{Kind: KindStage, Attempt: testAttempt(), Timestamp: 12, Locks: []mvcc.Lock{{Attempt: testAttempt(), Key: kv.Key("m"), Strength: mvcc.Shared, Staged: 12}}},
		{Kind: KindDecide, Attempt: testAttempt(), Timestamp: 12, Locks: []mvcc.Lock{
			{Key: kv.Key("k"), Strength: mvcc.Exclusive}, {Key: kv.Key("n"), Strength: mvcc.Shared},
		}, Participants: []mvcc.Participant{{Partition: 9, Span: kv.Span{Start: kv.Key("x"), End: kv.Key("y")}}}},
		{Kind: KindDecide, Attempt: testAttempt(), Locks: []mvcc.Lock{{Key: kv.Key("k"), Strength: mvcc.Exclusive}}},
		{Kind: KindForget, Attempt: kv.Attempt{ID: testID(2), Anchor: kv.Key("a")}},
		{Kind: KindPrepare, Attempt: testAttempt(), Locks: []mvcc.Lock{
			{Attempt: testAttempt(), Key: kv.Key("k"), Strength: mvcc.Exclusive, Write: kv.WriteAdd, Value: Addition{Delta: -1, Min: 1, Max: 9}.Encode()},
		}},
		{Kind: KindRecord, Attempt: testAttempt(), Timestamp: 11},
		{
			Kind: KindFold, Attempt: kv.Attempt{ID: testID(2)}, Timestamp: 12,
			Locks: []mvcc.Lock{{Key: kv.Key("k"), Strength: mvcc.Exclusive}}, Versions: []Version{{Key: kv.Key("k"), Value: []byte("8")}},
		},
		{Kind: KindBarrier},
		{Kind: KindSeal},
		{
			Kind: KindRevise, Revision: 7, Timestamp: 3,
			Versions: []Version{{Key: kv.Key("k"), Value: []byte("v")}, {Key: kv.Key("gone"), Tombstone: true}},
			Rows:     []Row{{Key: kv.Key("r"), Value: []byte("w")}, {Key: kv.Key("gone")}, {Key: kv.Key("empty"), Value: []byte{}}},
		},
		{Kind: KindRevise, Rows: []Row{{Key: kv.Key("r")}}},
		{
			Kind: KindImport, Revision: 9, Timestamp: 3, Rows: []Row{{Key: kv.Key("r"), Value: []byte("1")}},
			Versions: []Version{{Key: kv.Key("a"), Value: []byte("1"), Revision: 300}, {Key: kv.Key("b"), Tombstone: true, Revision: 4}},
		},
		{Kind: KindRevise},
	}
}

func testID(n byte) kv.TxID { return kv.TxID{15: n} }

func testAttempt() kv.Attempt {
	return kv.Attempt{ID: testID(3), Term: 4, AsOf: 5, Age: kv.Age{15: 6}, Partition: 7, Anchor: kv.Key("a")}
}

func encodeEntry(cs []Command) []byte {
	data := []byte{Format}
	for i := range cs {
		b := Append(nil, &cs[i])
		data = AppendBytes(data, b)
	}
	return data
}

func decodeEntry(data []byte) ([]Command, *kv.Error) {
	var cs []Command
	err := Each(data, func(c *Command) *kv.Error {
		x := *c
		x.Versions = append([]Version(nil), c.Versions...)
		x.Locks = append([]mvcc.Lock(nil), c.Locks...)
		x.Rows = append([]Row(nil), c.Rows...)
		x.Participants = append([]mvcc.Participant(nil), c.Participants...)
		cs = append(cs, x)
		return nil
	})
	return cs, err
}

func TestCommandsRoundTrip(t *testing.T) {
	want := testCommands()
	got, err := decodeEntry(encodeEntry(want))
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v\nwant %+v", got, want)
	}
}

// The encoding is stored on disk, so it may be extended but never changed.
func TestCommandBytes(t *testing.T) {
	for i, want := range []string{
		"\x01" + string(make([]byte, 15)) + "\x01" + "\x00\x00\x00\x00\x00\x00\x00\x05" + "\x00\x00\x00\x00\x00\x00\x00\x0a" + "\x03" +
			"\x01\x01k\x01v" + "\x02\x04gone" + "\x01\x05empty\x00",
		"\x02\x00\x00\x01\x00\x00\x00\x00\x00",
		"\x03\x00\x00\x00\x00\x00\x00\x00\x07",
		"\x04\x00\x00\x00\x00\x00\x00\x00\x63",
		"\x05\x03\x07\xac\x02\x01a\x01z\x04\x09\x02\x01\x02\x01\x08\x03\x02",
	} {
		if got := Append(nil, &testCommands()[i]); string(got) != want {
			t.Errorf("command %d is %q, not %q", i, got, want)
		}
	}
}

// A truncated or extended command is reported as corruption, and an unknown kind as a newer format.
func TestDamagedCommandsAreRefused(t *testing.T) {
	for i, c := range testCommands() {
		b := Append(nil, &c)
		for n := range b {
			wantCorrupt(t, i, b[:n])
		}
		wantCorrupt(t, i, append(bytes.Clone(b), 0))
		wantKind(t, i, append([]byte{77}, b[1:]...), kv.TooNew)
	}
	wantCorrupt(t, 1, append([]byte{byte(KindGC)}, make([]byte, 8)...)) // no timestamp
	header := append(AppendWriteHeader(nil, testID(1), 1, 2), 0)
	wantCorrupt(t, 0, header)                                     // writes nothing
	wantCorrupt(t, 0, append(header[:len(header)-1], 0x81, 0x00)) // a uvarint that is not in its shortest form
	wantKind(t, 0, append(header[:len(header)-1], 1, 9, 1, 'k'), kv.TooNew)
	for _, data := range [][]byte{nil, {}, {0}, {Format, 5, 1}} {
		if _, err := decodeEntry(data); err == nil || err.Kind != kv.Corruption {
			t.Errorf("entry %x: %v", data, err)
		}
	}
	if _, err := decodeEntry([]byte{Format + 1}); err == nil || err.Kind != kv.TooNew {
		t.Errorf("an entry of the next format: %v", err)
	}
}

func wantCorrupt(t *testing.T, i int, b []byte) {
	t.Helper()
	wantKind(t, i, b, kv.Corruption)
}

func wantKind(t *testing.T, i int, b []byte, want kv.Kind) {
	t.Helper()
	var c Command
	if err := decode(b, &c); err == nil || err.Kind != want {
		t.Errorf("command %d, %x: %v, want %v", i, b, err, want)
	}
}

func FuzzDecodeEntry(f *testing.F) {
	f.Add(encodeEntry(testCommands()))
	for _, c := range testCommands() {
		f.Add(encodeEntry([]Command{c}))
	}
	f.Add([]byte{Format})
	f.Add(binary.AppendUvarint([]byte{Format}, 1<<63))
	f.Add([]byte(strings.Repeat("\x01", 40)))
	f.Fuzz(func(t *testing.T, data []byte) {
		cs, err := decodeEntry(data)
		if err != nil {
			if err.Kind != kv.Corruption && err.Kind != kv.TooNew {
				t.Fatalf("got %v, want a Corruption or TooNew error", err)
			}
			return
		}
		if again := encodeEntry(cs); !bytes.Equal(again, data) {
			t.Fatalf("%x is encoded as %x after decoding", data, again)
		}
	})
}
