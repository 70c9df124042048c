package node

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func plainMessages() []*raftpb.Message {
	n := func(v uint64) *uint64 { return &v }
	return []*raftpb.Message{
		{Type: raftpb.MsgAppResp.Enum(), To: n(1), From: n(2), Term: n(0), Index: n(1 << 63)},
		{Type: raftpb.MsgApp.Enum(), To: n(1), From: n(2), Term: n(3), LogTerm: n(4), Index: n(5), Commit: n(6), Entries: []*raftpb.Entry{
			{}, {Data: []byte{}}, {Type: raftpb.EntryConfChangeV2.Enum(), Term: n(3), Index: n(300), Data: make([]byte, 200)},
		}},
	}
}

func TestAppendsNeedNoReflection(t *testing.T) {
	for _, m := range plainMessages() {
		if got := decodePlain(appendPlain(nil, m)); !isPlain(m) || !proto.Equal(got, m) {
			t.Errorf("got %v, want %v", got, m)
		}
	}
	for m, want := range map[proto.Message]int{&raftpb.Message{}: 14, &raftpb.Entry{}: 4} {
		if got := m.ProtoReflect().Descriptor().Fields().Len(); got != want {
			t.Errorf("%T has %d fields, but wire_append.go knows %d", m, got, want)
		}
	}
}

// FuzzDecodePlain checks that both directions agree with package proto on every accepted message.
func FuzzDecodePlain(f *testing.F) {
	for _, m := range plainMessages() {
		f.Add(appendPlain(nil, m))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, want := decodePlain(b), &raftpb.Message{}
		if got == nil {
			return
		}
		if err := proto.Unmarshal(b, want); err != nil || !proto.Equal(got, want) {
			t.Fatalf("%x decodes to %v, want %v, %v", b, got, want, err)
		}
		if encoded, _ := proto.Marshal(want); !bytes.Equal(appendPlain(nil, got), encoded) {
			t.Errorf("%v encodes to %x, want %x", got, appendPlain(nil, got), encoded)
		}
	})
}
