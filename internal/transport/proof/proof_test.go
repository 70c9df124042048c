package proof

import (
	"reflect"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

func FuzzProof(f *testing.F) {
	f.Add(Proof{Instance: 7}.append(nil))
	f.Add(Proof{Passwords: []string{"a b:\xff", "c"}, TokenKeys: []kv.EtcdTokenKey{{1}, {2}}}.append(nil))
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 1, PasswordsMax + 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		p := decode(b)
		if p.Empty() {
			return
		}
		batch, err := wire.OpenBatch(p.AppendFrame(wire.AppendHead(nil, 0)))
		if err != nil {
			t.Fatal(err)
		}
		frame, _ := batch.Next()
		_, isOwner := frame.Owner()
		if isOwner || frame.Locality() != "" || frame.AcceptsParts() {
			t.Errorf("the frame of %+v has another meaning", p)
		}
		inFrame, _ := OfFrame(frame)
		inCall := OfCall(metadata.NewIncomingContext(t.Context(), metadata.Pairs(Header, p.HeaderValue())))
		if !reflect.DeepEqual(inFrame, p) || !reflect.DeepEqual(inCall, p) {
			t.Errorf("%+v came back as %+v and %+v", p, inFrame, inCall)
		}
	})
}
