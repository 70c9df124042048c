package access

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/peerpb"
)

func TestEveryMethodHasRule(t *testing.T) {
	var services []protoreflect.ServiceDescriptor
	for _, m := range []protoreflect.ProtoMessage{&kvpb.Pair{}, &peerpb.Chunk{}} {
		for i, all := 0, m.ProtoReflect().Descriptor().ParentFile().Services(); i < all.Len(); i++ {
			services = append(services, all.Get(i))
		}
	}
	for _, s := range services {
		for i := range s.Methods().Len() {
			name := "/" + string(s.FullName()) + "/" + string(s.Methods().Get(i).Name())
			if _, ok := ruleOf(name); !ok {
				t.Errorf("%s has no rule in methods.go", name)
			}
		}
	}
	expect(t, "a user at an unknown service", rightsWith().Method("/other.Service/Get"), kv.Denied)
	expect(t, "an admin there", adminRights.Method("/other.Service/Get"), allowed)
	expect(t, "an admin at Join, spelt otherwise", adminRights.Method("kvd.v1.Admin/Join"), kv.Denied)
}

const (
	noKey  kv.Verb = 0   // the field is no key, or a part without keys that has a test of its own
	noUser kv.Verb = 255 // no grant on keys allows the part
)

// needs is the verb that each field of a request needs, by the end of its path.
var needs = map[string]kv.Verb{
	".Read.Keys": kv.VerbRead, ".Scan.Span": kv.VerbRead, ".Reads.Key": kv.VerbRead, ".Spans": kv.VerbRead,
	".Across.Keys": kv.VerbRead, ".Across.Span": kv.VerbRead,
	".Range.Keys": kv.VerbRead, ".Compares.Keys": kv.VerbRead, ".Changes.Keys": kv.VerbRead,
	".Writes.Key": kv.VerbWrite, ".Anchor": kv.VerbWrite, ".Put.Key": kv.VerbWrite, ".Delete.Keys": kv.VerbWrite,
	".Prepare": noUser, ".Stage": noUser, ".Resolve": noUser, ".Import": noUser, ".Announce": noUser, ".Compact": noUser, ".Digest": noUser, ".Receipt": noUser, ".Jump": noUser,
	".Value": noKey, ".Locality": noKey, ".Feed": noKey, ".Lease.Grant": noKey, ".Lease.Look": noKey, ".Scope": noKey,
}

// walker builds one request for each place in kv.Request where there can be a key.
type walker struct {
	t       *testing.T
	request kv.Request
}

// TestEveryKeyOfRequestIsChecked fails for a new part, or a new field of bytes or text, until it is in needs and is checked so.
func TestEveryKeyOfRequestIsChecked(t *testing.T) {
	w := &walker{t: t}
	if n := w.walk(reflect.ValueOf(&w.request).Elem(), ""); n < 40 {
		t.Errorf("only %d fields were found", n)
	}
}

// walk returns how many fields with a rule there are in a value, and leaves it zero.
func (w *walker) walk(v reflect.Value, path string) (found int) {
	defer v.SetZero()
	switch {
	case strings.Count(path, ".Transaction") > 2:
		return 0
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return w.walk(v.Index(0), path)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		if found = w.walk(v.Elem(), path); found == 0 {
			w.t.Errorf("the part %s has no rule", path)
		}
		return found
	}
	for end, verb := range needs {
		if strings.HasSuffix(path, end) {
			w.try(v, path, verb)
			return 1
		}
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			found += w.walk(v.Field(i), path+"."+v.Type().Field(i).Name)
		}
	case reflect.Slice, reflect.String, reflect.Map, reflect.Interface:
		w.t.Errorf("the field %s has no rule", path)
	}
	return found
}

// try puts keys into a field that the user may write, may read, and may not touch.
func (w *walker) try(v reflect.Value, path string, needed kv.Verb) {
	if needed == noKey {
		return
	}
	if strings.HasPrefix(path, ".Read.Protect.") { // a claim delays other writers
		needed = kv.VerbWrite
	}
	r := rightsWith(writes(etcd, "w"), reads(etcd, "r"))
	for user, has := range map[string]kv.Verb{"w": kv.VerbWrite, "r": kv.VerbRead, "x": 0} {
		k := key(etcd, user)
		if s := w.request.Scan; s != nil { // a scan across partitions also has a span of its own
			s.Span = kv.Span{Start: key(etcd, "r"), End: key(etcd, "r").Next()}
		}
		switch field := v.Addr().Interface().(type) {
		case *kv.Key:
			*field = k
		case *kv.Span:
			*field = kv.Span{Start: k, End: k.Next()}
		case *kv.Keys:
			*field = kv.Keys{Key: k, End: k.Next()}
		}
		if err := r.Request(&w.request, etcd.ID); (err == nil) != (has >= needed) {
			w.t.Errorf("%s with the key %q: %v", path, user, err)
		}
	}
}

func TestEveryPartOfCommitIsChecked(t *testing.T) {
	r, mine, other := rightsWith(writes(shop, "a")), kv.Write{Key: key(shop, "a")}, key(shop, "b")
	good := kv.Part{Writes: []kv.Write{mine}}
	for name, bad := range map[string]kv.Part{
		"a write": {Writes: []kv.Write{mine, {Key: other}}},
		"a read":  {Reads: []kv.ReadMark{{Key: mine.Key}, {Key: other}}},
		"a span":  {Spans: []kv.Span{{Start: mine.Key, End: other}, {Start: mine.Key, End: other.Next()}}},
	} {
		for i := range 3 {
			q := &kv.Request{Commit: &kv.Commit{Writes: good.Writes, Parts: []kv.Part{good, good, good}}}
			expect(t, "all parts granted", r.Request(q, 0), allowed)
			q.Commit.Parts[i] = bad
			expect(t, name, r.Request(q, 0), kv.Denied)
		}
	}
}

func TestReadersHoldUpNobody(t *testing.T) {
	r := rightsWith(reads(shop, ""), reads(etcd, ""))
	expect(t, "a claim", r.Request(&kv.Request{Read: &kv.Read{Keys: []kv.Key{key(shop, "k")}, Claim: kv.Age{1}}}, 0), kv.Denied)
	expect(t, "a pause", r.revisioned(&kv.RevisionedRequest{State: &kv.StateQuery{Pause: true}}, etcd.ID), kv.Denied)
	expect(t, "the gaps", r.revisioned(&kv.RevisionedRequest{State: &kv.StateQuery{Gaps: true}}, etcd.ID), allowed)
	expect(t, "a jump", r.revisioned(&kv.RevisionedRequest{Jump: &kv.Jump{To: 100}}, etcd.ID), kv.Denied)
	expect(t, "a compaction", r.revisioned(&kv.RevisionedRequest{Compact: &kv.Compact{}}, etcd.ID), kv.Denied)
	expect(t, "own keys at another partition", r.revisioned(&kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: key(etcd, "k")}}}, leases.ID), kv.Denied)
}

// TestOnlyNodesUseWriteIDs: anybody else could overwrite a receipt, or read another caller's response.
func TestOnlyNodesUseWriteIDs(t *testing.T) {
	id := kv.WriteID{Node: 1, Seq: 1, Term: 1}
	put := &kv.Transaction{Then: []kv.Operation{{Put: &kv.RevisionPut{Key: key(etcd, "k")}}}}
	for name, q := range map[string]*kv.RevisionedRequest{
		"a write with an ID": {ID: id, Transaction: put},
		"a query":            {Receipt: &kv.ReceiptQuery{ID: id, Write: &kv.RevisionedRequest{Transaction: put}}},
	} {
		expect(t, name+" of a user", rightsWith(writes(etcd, "")).Request(&kv.Request{Revisioned: q}, etcd.ID), kv.Denied)
		expect(t, name+" of an admin", adminRights.Request(&kv.Request{Revisioned: q}, etcd.ID), kv.Denied)
		expect(t, name+" of a node", nodeRights.Request(&kv.Request{Revisioned: q}, etcd.ID), allowed)
	}
}
