package transfer

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/cli/sheet"
)

// TestFieldsBesideAValue puts each field into every form of file that would lose it.
func TestFieldsBesideAValue(t *testing.T) {
	const lifetime, meaning, harmless = "--without-expiry", "--ignore-field", ""
	for remedy, all := range map[string]string{
		lifetime: "ttl=60 TTL=60 pttl=5 ttlSeconds=1 TTLSeconds=1 expiration=1900000000 expiration_ttl=600 expiresAt=2030 Expiry-Date=soon exp=1 " +
			"lease=7 leaseID=7 validUntil=2030 valid_to=2030 max-age=5 timeToLive=5 delete_after=1d ephemeralOwner=9 kvd_expires_at=2030",
		meaning: "encoding=hex valueEncoding=base64 isBase64=yes b64=1 compressed=yes compression=gzip encrypted=yes deleted=yes deleted_at=2020 " +
			"tombstone=1 flags=3 type=binary format=Base64 op=delete charset=latin-1",
		harmless: "ttl=0 ttl=-1 ttl= expires=never deleted=false deleted=FALSE encoding=UTF-8 flags=0 type=string op=put version=3 " +
			"release=2 bottle=1 experience=9 title=x note=base64",
	} {
		for field := range strings.FieldsSeq(all) {
			name, value, _ := strings.Cut(field, "=")
			member, want := fmt.Sprintf("%q:%q", name, value), "error: "+remedy
			for _, ignored := range []Ignored{{}, {Fields: []string{strings.ToUpper(name)}}, {Expiry: true}} {
				accepted := remedy == harmless || ignored.Fields != nil || ignored.Expiry && remedy == lifetime
				read := func(o JSONOptions, text string) string {
					o.Ignored = ignored
					return listed(o.Objects(textOf(text), nil))
				}
				for form, got := range map[string]string{
					"pair":    read(JSONOptions{}, `{"key":"a","value":"v!",`+member+`}`),
					"record":  read(JSONOptions{KeyField: "id", ValueField: "v"}, `{"id":"a","v":"v!",`+member+`}`),
					"nested":  read(JSONOptions{KeyField: "id", ValueField: "d.v"}, `{"id":"a","d":{"v":"v!",`+member+`}}`),
					"inner":   read(JSONOptions{}, `{"key":"a","value":"v!","metadata":{"more":{`+member+`}}}`),
					"array":   read(JSONOptions{}, `{"key":"a","value":"v!","notes":[1,[{`+member+`}]]}`),
					"tag":     read(JSONOptions{}, fmt.Sprintf(`{"key":"a","value":"v!","Tags":[{"Key":%q,"Value":%q}]}`, name, value)),
					"beside":  read(JSONOptions{KeyField: "m.id", ValueField: "v"}, `{"v":"v!","m":{"id":"a",`+member+`}}`),
					"consul":  read(JSONOptions{Dialect: DialectConsul}, `{"key":"a","value":"diE=",`+member+`}`),
					"wrapper": strings.Replace(read(JSONOptions{Records: "r"}, `{"r":[{"key":"a","value":"v!"}],`+member+`}`), "a=v! error", "error", 1),
					"table":   listed(CSV(textOf("key,value,"+name+"\na,v!,"+value), nil, CSVOptions{Ignored: ignored})),
				} {
					if accepted && got != "a=v! " || !accepted && (!matches(got, want) || !strings.Contains(got, name)) {
						t.Errorf("%s in a %s, with %+v: got %q", field, form, ignored, got)
					}
				}
			}
		}
	}
}

func TestDialectsAndWrappers(t *testing.T) {
	type o = JSONOptions
	const pair, bare = `{"key":"a","value":"1"}`, `{"key":"b","value":"cmVk"}`
	for _, c := range []struct {
		text, want string
		options    o
	}{
		{`[{"key":"a","value":"aWNvbg==","base64":true},{"key":"b","value":"eA==","base64":false}]`, "a=icon b=eA== ", o{}},
		{`{"key":"a","value":"no!","base64":true}`, "error: not base64", o{}},
		{`{"key":"a","value":"eA==","base64":true}`, "a=eA== ", o{Dialect: DialectPlain}},
		{`{"id":"a","ttl":5}`, `a={"id":"a","ttl":5} `, o{KeyField: "id"}},
		{`{"id":"a","kvd_expires":"2001-01-01T00:00:00Z"}`, "a skipped: the key has expired ", o{KeyField: "id"}},
		{`{"key":"a","value":"1","kvd_expires":"2001-01-01T00:00:00Z"}`, "a=1 ", o{Ignored: Ignored{Expiry: true}}},
		{`{"key":"YQ==","create_revision":3,"mod_revision":3,"value":"","lease":7}`, "error: --etcd-snapshot", o{}},
		{`{"Key":"a","Flags":0,"Value":null,"Session":"5f","CreateIndex":7,"ModifyIndex":8}`, "error: Session", o{}},
		{`{"key":"a","value":{"ttl":5},"note":{"by":"x"}}`, `a={"ttl":5} `, o{}},
		{`{"key":"a","value":"1","metadata":{"ttl":5}}`, "a=1 ", o{Ignored: Ignored{Fields: []string{"metadata"}}}},

		{`{"key":"a","value":"1","value":"2"}`, `error: "value" is repeated`, o{}},
		{`{"key":"a","\u006bey":"b","value":"1"}`, `error: "key" is repeated`, o{}},
		{`{"id":"a","d":{"v":1,"v":2}}`, `error: "v" is repeated`, o{KeyField: "id", ValueField: "d.v"}},
		{`{"key":"a:","value":[{"n":1,"n":2}]}`, `a:=[{"n":1,"n":2}] `, o{}},

		{consulPair + "\n" + bare, "a=blue error: line 2", o{}},
		{bare + "\n" + consulPair, "b=cmVk error: --dialect consul or --dialect plain", o{}},
		{etcdPair + consulPair, "a=blue error: dialect etcd", o{}},
		{consulPair + bare, "a=blue b=red ", o{Dialect: DialectConsul}},
		{pair + `{"key":"b","flags":0,"value":"no!"}`, "a=1 b=no! ", o{}},

		{`{"total":1,"items":[` + pair + `]}`, `error: --records "items"`, o{}},
		{`{"data":{"rows":[{"id":1}]}}`, `error: --records "data.rows"`, o{}},
		{`{"data":{"items":[` + pair + `]},"meta":{"links":[{"rel":"x"}]}}`, `error: --records "data.items"`, o{}},
		{`{"data":{"rows":[{"id":1}]},"meta":{"links":[{"rel":"x"}]}}`, `error: --records "data.rows"`, o{}},
		{`{"a":{"items":[` + pair + `]},"b":{"items":[` + bare + `]}}`, `error: --records "a.items"`, o{}},
		{`{"columns":["key","value"],"data":[["a","1"],["b","2"]]}`, `error: "data" holds an array of arrays`, o{}},
		{`{"keys":["a","b"],"values":["1","2"]}`, "error: columns of a table", o{}},
		{`{"n":2,"data":{"Keys":["a","b"],"Values":[1]}}`, "error: columns of a table", o{}},
		{`{"data":{"id":[1,2],"name":["a","b"]}}`, "error: columns of a table", o{}},
		{`{"keys":["a"],"values":[1]}`, `keys=["a"] values=[1] `, o{Dialect: DialectMap}},
		{`{"a":[1],"b":[1,2]}`, "a=[1] b=[1,2] ", o{}},
		{`{"items":[],"total":0}`, `error: --records "items"`, o{}},
		{`{"errors":[],"items":[null,{"id":1}]}`, `error: --records "items"`, o{}},
		{`{"hosts":["a"],"port":1}`, `hosts=["a"] port=1 `, o{}},
		{`{"value":[{"id":1}]}`, `error: --records "value"`, o{}},
		{`{"users":[{"id":1}]}`, `error: --records "users"`, o{KeyField: "id"}},
		{`{"id":0,"users":[{"id":1}]}`, `error: --records "users"`, o{KeyField: "id"}},
		{`{"id":0,"tags":[{"n":1}]}`, `0={"id":0,"tags":[{"n":1}]} `, o{KeyField: "id"}},
		{`{"a":{"t":[{"n":1}]},"b":{"t":[{"n":2}]}}`, `a={"t":[{"n":1}]} b={"t":[{"n":2}]} `, o{}},
		{`{"items":[{"n":1}]}`, `items=[{"n":1}] `, o{Dialect: DialectMap}},
		{`{"a":"items","b":[{"items":[7]}],"items":[` + pair + `, ` + bare + `],"n":2} {"items":[]}`, "a=1 b=cmVk ", o{Records: "items"}},
		{`{"rows":[7],"data":{"rows":[{"id":1}]}}`, `1={"id":1} `, o{Records: "data.rows", KeyField: "id"}},
		{`{"rows":[` + pair + `]}`, `error: --records "rows"`, o{Records: "items"}},
		{`{"items":[` + pair + `]`, "a=1 error: truncated", o{Records: "items"}},
		{`{"items":[` + pair + `],}`, "a=1 error: invalid", o{Records: "items"}},
		{`{"items":[1]}`, "error: an object was expected", o{Records: "items"}},
	} {
		if got := listed(c.options.Objects(textOf(c.text), nil)); !matches(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.text, got, c.want)
		}
	}
}

func TestQuotesInTabSeparatedFiles(t *testing.T) {
	const header, doubt = "key\tvalue\n", "error: --no-quotes"
	many := strings.Repeat("a\t1\n", 50_000)
	for _, c := range []struct{ text, unknown, off, on string }{
		{header + "a\t7\" disk\n", `a=7" disk `, `a=7" disk `, `a=7" disk `},
		{header + "a\t\"dark\"\n", doubt, `a="dark" `, "a=dark "},
		{"a\t\"x\nb\ty\nc\t7\"\n", doubt, `a="x b=y c=7" `, "a=x\nb\ty\nc\t7 "},
		{header + "a\t\"Quiet\" Rooms\n", doubt, `a="Quiet" Rooms `, doubt},
		{header + "a\t\"x\ny\"\n", "a=x\ny ", `a="x error: line 3`, "a=x\ny "},
		{"\"key\"\t\"value\"\n\"a\"\t\"1\"\n", "a=1 ", `"key"="value" "a"="1" `, "a=1 "},
		{"sep=|\nkey|value\na|\"1\"\n", doubt, `a="1" `, "a=1 "},
		{"key,value\na,\"1\"\n", "a=1 ", `a="1" `, "a=1 "},
		{header + many + "b\t\"1\"\n", doubt, `b="1" `, "b=1 "},
	} {
		for q, want := range map[sheet.Quoting]string{sheet.QuotingUnknown: c.unknown, sheet.QuotingOff: c.off, sheet.QuotingOn: c.on} {
			got := listed(CSV(textOf(c.text), nil, CSVOptions{Options: sheet.Options{Quoting: q}}))
			if got = strings.TrimPrefix(got, strings.Repeat("a=1 ", 50_000)); !matches(got, want) {
				t.Errorf("%.60q with the quoting %d: got %.200q, want %q", c.text, q, got, want)
			}
		}
	}
}

// FuzzWrappers checks that the records of a wrapper are those that package json finds.
func FuzzWrappers(f *testing.F) {
	f.Add(`{"x":["r",{"r":[1]}],"r":[{"a":"]\""},{}]}`)
	f.Add(`{[]]{"r":[`)
	f.Fuzz(func(t *testing.T, text string) {
		listed(Objects(textOf(text), nil))
		var got, want []string
		_ = JSONOptions{Records: "r"}.newDecoder(nil).scanWrapper(newScanner(textOf(text), 1), func(object []byte, _ int) error {
			got = append(got, string(object)) // a failure shows as a missing record
			return nil
		})
		var records []json.RawMessage
		wrapper, err := parseFields([]byte(text))
		if err != nil || json.Unmarshal(wrapper["r"], &records) != nil {
			return
		}
		for _, r := range records {
			want = append(want, string(r))
		}
		isOther := func(r string) bool { return r[0] != '{' }
		if !slices.ContainsFunc(want, isOther) && !slices.Equal(got, want) {
			t.Errorf("%q has the records %q, want %q", text, got, want)
		}
	})
}
