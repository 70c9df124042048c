package transfer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"strings"
	"testing"
)

const (
	etcdHeader = `{"header":{"cluster_id":14841639068965178418,"member_id":1,"revision":4,"raft_term":2}`
	etcdPair   = `{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"Ymx1ZQ=="}`
	etcdEmpty  = `{"key":"Yg==","create_revision":3,"mod_revision":3,"version":1}`
	consulPair = `{"key":"a","flags":0,"value":"Ymx1ZQ=="}`
)

// listed returns "key=value " for each item, and then the error.
func listed(items iter.Seq2[Item, error]) (text string) {
	for item, err := range items {
		if err != nil {
			return text + "error: " + err.Error()
		}
		if item.Skip != "" { // such an item has no value to read
			text += fmt.Sprintf("%s skipped: %s ", item.Key, item.Skip)
			continue
		}
		value, _ := item.Read()
		text += fmt.Sprintf("%s=%s ", item.Key, value)
	}
	return text
}

func TestDialects(t *testing.T) {
	for _, c := range []struct{ name, dialect, text, want, note string }{
		{"consul", "", "[" + consulPair + `,{"key":"dir/","flags":0,"value":""}]`, "a=blue dir/= ", "export of Consul"},
		{"consul's API", "", `[{"LockIndex":0,"Key":"a","Flags":0,"Value":"Ymx1ZQ==","CreateIndex":6,"ModifyIndex":6},` +
			`{"LockIndex":1,"Key":"dir/","Flags":0,"Value":null,"CreateIndex":7,"ModifyIndex":8}]`, "a=blue dir/= ", "export of Consul"},
		{"consul in lines", "", consulPair + "\n", "a=blue ", "export of Consul"},
		{"consul as it is", DialectPlain, consulPair, "a=Ymx1ZQ== ", ""},
		{"consul without flags", DialectConsul, `{"key":"a","value":"Ymx1ZQ=="}`, "a=blue ", ""},
		{"other fields", "", `{"key":"a","flags":0,"value":"Ymx1ZQ==","owner":1}`, "a=Ymx1ZQ== ", ""},
		{"only the same fields", "", `[{"key":"b","flags":0,"value":"no!"},` + consulPair + "]", "b=no! a=Ymx1ZQ== ", "read unchanged"},
		{"damaged", "", "[" + consulPair + `,{"key":"b","flags":0,"value":"no!"}]`, "a=blue error: ", "Consul"},
		{"etcd", "", etcdHeader + `,"kvs":[` + etcdEmpty + "," + etcdPair + `],"count":2}`, "b= a=blue ", "from etcd"},
		{"etcd twice", "", strings.Repeat(etcdHeader+`,"kvs":[`+etcdPair+"]}\n", 2), "a=blue a=blue ", "from etcd"},
		{"etcd with a limit", "", etcdHeader + `,"kvs":[` + etcdPair + `],"more":true,"count":9}`, "a=blue error: ", "from etcd"},
		{"etcd without keys", "", etcdHeader + "}", "", ""},
		{"etcd cut off", "", etcdHeader + `,"kvs":[` + etcdPair + "]", "a=blue error: ", "from etcd"},
		{"kvs alone", "", "[" + etcdPair + "]", "a=blue ", "from etcd"},
		{"gateway", "", `{"key":"YQ==","create_revision":"2","mod_revision":"2","value":"Ymx1ZQ=="}`, "a=blue ", "from etcd"},
		{"keys only", "", "[" + etcdEmpty + "]", "error: ", "from etcd"},
		{"many keys only", "", strings.Repeat(etcdEmpty+"\n", heldMax) + etcdPair, "error: ", "from etcd"},
		{"empty values", DialectEtcd, "[" + etcdEmpty + "]", "b= ", ""},
		{"a pair with a header", "", `{"header":{"revision":1},"key":"a","kvs":[1],"value":"b"}`, "a=b ", ""},
	} {
		var notes string
		o := JSONOptions{Dialect: c.dialect, Note: func(n string) { notes += n }}
		for _, read := range []func(*bufio.Reader, []byte) iter.Seq2[Item, error]{o.Lines, o.Objects} {
			notes = ""
			got := listed(read(bufio.NewReader(strings.NewReader(c.text)), nil))
			if strings.HasSuffix(c.want, "error: ") {
				got = got[:min(len(got), len(c.want))]
			}
			if got != c.want || !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
				t.Errorf("%s: got %q with notes %q, want %q with %q", c.name, got, notes, c.want, c.note)
			}
		}
	}
}

// FuzzDialects checks that any pair survives both exports, and that no text makes the reader panic.
func FuzzDialects(f *testing.F) {
	f.Add([]byte("a"), []byte(etcdHeader+`,"kvs":[`+etcdEmpty+","+etcdPair+`],"more":true}`))
	f.Add([]byte("\xff"), []byte("["+consulPair+"]"))
	f.Add([]byte("0"), []byte(`{"":"","flagsflagsvahue":"YmxeZQ=="}`)) // an item is skipped
	f.Add([]byte(""), []byte("0"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		listed(Objects(bufio.NewReader(bytes.NewReader(value)), nil))
		pair := map[string]any{"key": key, "create_revision": 1, "mod_revision": 1, "value": value}
		fromEtcd := fmt.Sprintf("%s=%s ", key, value)
		if len(key) == 0 { // neither etcd nor kvd has such a key
			fromEtcd = " skipped: the key is empty "
		}
		for want, export := range map[string]any{
			fromEtcd:                           map[string]any{"header": map[string]int{"revision": 1}, "kvs": []any{pair}, "count": 1},
			fmt.Sprintf("k%x=%s ", key, value): []any{map[string]any{"key": fmt.Sprintf("k%x", key), "flags": 0, "value": value}},
		} {
			text, err := json.MarshalIndent(export, "", "\t")
			if got := listed(Objects(bufio.NewReader(bytes.NewReader(text)), nil)); err != nil || got != want {
				t.Errorf("%s was read as %q, want %q: %v", text, got, want, err)
			}
		}
	})
}

func TestRepeatsAreBounded(t *testing.T) {
	r := newRepeats(2)
	for pair := range strings.FieldsSeq("a1 b1 b1 c1 c2 a2") {
		r.add([]byte(pair[:1]), []byte(pair[1:]))
	}
	if want := (Repeats{Rows: 2, Lost: 1, Example: "a", AtLeast: true}); r.found != want || len(r.seen) != 2 {
		t.Errorf("found %+v among %d keys, want %+v", r.found, len(r.seen), want)
	}
}
