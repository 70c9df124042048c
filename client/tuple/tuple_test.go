package tuple

import (
	"bytes"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// TestEncoding: the first five are the examples that FoundationDB publishes in design/tuple.md; the others follow from its rules.
func TestEncoding(t *testing.T) {
	for _, c := range []struct {
		element any
		want    string
	}{
		{[]byte("foo\x00bar"), "\x01foo\x00\xffbar\x00"},
		{"F\u00d4O\x00bar", "\x02F\xc3\x94O\x00\xffbar\x00"},
		{Tuple{[]byte("foo\x00bar"), nil, Tuple{}}, "\x05\x01foo\x00\xffbar\x00\x00\xff\x05\x00\x00"},
		{int64(-5551212), "\x11\xabK\x93"},
		{float32(-42), "\x20\x3d\xd7\xff\xff"},
		{int64(-1), "\x13\xfe"},
		{int64(0), "\x14"},
		{1.0, "\x21\xbf\xf0\x00\x00\x00\x00\x00\x00"},
		{shifted(1, 64), "\x1d\x09\x01" + strings.Repeat("\x00", 8)},
		{shifted(-1, 64), "\x0b\xf6\xfe" + strings.Repeat("\xff", 8)},
		{true, "\x27"},
		{UUID{15: 1}, "\x30" + strings.Repeat("\x00", 15) + "\x01"},
	} {
		got := Tuple{c.element}.Pack()
		back, err := Unpack(got)
		if string(got) != c.want || err != nil || !reflect.DeepEqual(back, Tuple{c.element}) {
			t.Errorf("%v is %q, want %q; back %v, %v", c.element, got, c.want, back, err)
		}
		for n := 1; n < len(got); n++ {
			if back, err := Unpack(got[:n]); err == nil && got[n] != 0xff {
				t.Errorf("%q, cut off, was read as %v", got[:n], back)
			}
		}
	}
	if a, b := (Tuple{client.Timestamp(7), int8(-7), kv.Key("k")}), (Tuple{7, -7, []byte("k")}); !bytes.Equal(a.Pack(), b.Pack()) {
		t.Errorf("defined types give %q", a.Pack())
	}
}

func TestNamedTypes(t *testing.T) {
	type (
		userID UUID
		cursor Versionstamp
		path   Tuple
		amount big.Int
		score  float32
		flag   bool
	)
	signaling := math.Float32frombits(0x7fa00001)
	named := Tuple{
		userID{1},
		uuid.UUID{2},
		[16]byte{3},
		cursor{4},
		path{nil, userID{5}},
		[]any{6},
		(*amount)(big.NewInt(-7)),
		score(signaling), flag(true),
	}
	plain := Tuple{UUID{1}, UUID{2}, UUID{3}, Versionstamp{4}, Tuple{nil, UUID{5}}, Tuple{6}, -7, signaling, true}
	if !bytes.Equal(named.Pack(), plain.Pack()) {
		t.Errorf("named types give %v, want %v", named, plain)
	}
}

func TestString(t *testing.T) {
	for want, x := range map[string]fmt.Stringer{
		`@()`: Tuple{}, `@(true)`: Tuple{true}, `@("a",7,(nil))`: Tuple{"a", uint8(7), Tuple{nil}}, `[a {}]`: Tuple{"a", struct{}{}},
		`@("t",1)`: Sub("t").Sub(1), `"app/"`: FromBytes([]byte("app/")), `"app/"@("user")`: FromBytes([]byte("app/")).Sub("user"),
	} {
		if got := x.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func shifted(n int64, by uint) *big.Int { return new(big.Int).Lsh(big.NewInt(n), by) }

var ascending = Tuple{
	nil,
	[]byte{},
	[]byte{0},
	[]byte{0, 0xff},
	[]byte{1},
	"", "a", "a\x00", "b",
	Tuple{},
	Tuple{nil},
	Tuple{nil, nil},
	Tuple{"a"},
	Tuple{Tuple{}},
	shifted(-1, 2039), shifted(-1, 64), shifted(-3, 62), int64(math.MinInt64), int64(-256), int64(-255), int64(0), int64(255), int64(256),
	int64(math.MaxInt64), uint64(1 << 63), uint64(math.MaxUint64), shifted(1, 64), shifted(1, 2039),
	float32(-1), float32(2), math.Inf(-1), -1.5, math.Copysign(0, -1), 0.0, 1e-300, math.Inf(1), false, true,
	UUID{},
	UUID{1},
	Versionstamp{},
}

// TestOrder: keys sort as their tuples do, come back as they were, and lie in the ranges of their beginnings and in no others.
func TestOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	draw := func() (x Tuple, ranks []int) {
		for range 1 + rng.IntN(3) {
			i := rng.IntN(len(ascending))
			x, ranks = append(x, ascending[i]), append(ranks, i)
		}
		return x, ranks
	}
	for range 30_000 {
		a, ra := draw()
		b, rb := draw()
		key := b.Pack()
		if back, err := Unpack(key); bytes.Compare(a.Pack(), key) != slices.Compare(ra, rb) || !reflect.DeepEqual(back, b) {
			t.Fatalf("%v and %v, which comes back as %v, %v", a, b, back, err)
		}
		begins, r := slices.Equal(ra, rb[:min(len(ra), len(rb))]), a.Range()
		inRange := len(key) > 0 && bytes.Compare(r.Start, key) <= 0 && bytes.Compare(key, r.End) < 0
		if rest, err := Sub(a...).Unpack(key); begins != (err == nil) || inRange != (len(rest) > 0) {
			t.Fatalf("%v in %v: in its range %v; %v, %v", b, a, inRange, rest, err)
		}
	}
}

func TestLimits(t *testing.T) {
	if _, err := Unpack(bytes.Repeat([]byte{0x05}, kv.ValueBytesMax)); err == nil || !strings.Contains(err.Error(), "deep") {
		t.Errorf("tuples within each other without end: %v", err)
	}
	for _, e := range []any{struct{}{}, shifted(1, 2040)} {
		func() {
			defer func() {
				if said, _ := recover().(string); !strings.HasPrefix(said, "tuple: ") {
					t.Errorf("a %T: %q", e, said)
				}
			}()
			Tuple{e}.Pack()
		}()
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(ascending.Pack())
	f.Fuzz(func(t *testing.T, key []byte) {
		x, err := Unpack(key)
		if err != nil {
			return
		}
		if again, err := Unpack(x.Pack()); err != nil || !bytes.Equal(again.Pack(), x.Pack()) {
			t.Fatalf("%q is %v, then %v, %v", key, x, again, err)
		}
	})
}

func ExampleSubspace() {
	scores := Sub("score")
	nine, ten := scores.Pack(Tuple{9, "ann"}), scores.Pack(Tuple{10, "bob"})
	fmt.Println(bytes.Compare(nine, ten))
	fmt.Println(scores.Unpack(ten))
	// Output:
	// -1
	// @(10,"bob") <nil>
}
