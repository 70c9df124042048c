package transfer

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
)

// The JSON dialects use the same field names, but differ in which fields are base64.
const (
	DialectPlain  = "plain"  // keys and values are text, or {"b64": ...}
	DialectConsul = "consul" // consul kv export, or GET /v1/kv: values are base64
	DialectEtcd   = "etcd"   // etcdctl get -w json: keys and values are base64
)

// DialectMap is an object whose field names are the keys: {"KEY": VALUE, ...}.
const DialectMap = "map"

// JSONOptions configures how JSON is read.
type JSONOptions struct {
	Dialect string            // if empty, the fields of the first object decide for the whole file
	Note    func(note string) // called once per assumption; may be nil
	// KeyField, if set, makes each object a record that has its key in this field. The value is
	// ValueField, or else the whole record. Both may be paths such as address.city.
	KeyField, ValueField string
	// Records, if set, is the path of the array of pairs or records in a wrapper object.
	Records string
	Ignored Ignored
}

// fields is a JSON object. It is a map so that names match exactly; a struct would accept "Value"
// for "value".
type fields map[string]json.RawMessage

// parseFields refuses a repeated name, of which package json would keep only the last value.
func parseFields(text []byte) (fields, error) {
	f := simplePair(text)
	if f != nil {
		return f, nil
	}
	f = fields{}
	tokens := newTokens(bytes.NewBuffer(text))
	err := eachMember(tokens, func(name string) error {
		if f[name] != nil {
			return fmt.Errorf("the field %.40q is repeated: remove all but one of its values", name)
		}
		value, err := tokens.ReadValue()
		f[name] = bytes.Clone(value) // the caller reuses the text
		return err
	})
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, fmt.Errorf("%v at offset %d", syntax.Err, syntax.ByteOffset)
	}
	if err != nil {
		return nil, err
	}
	if rest := bytes.Trim(tokens.UnreadBuffer(), " \t\r\n"); len(rest) > 0 {
		return nil, fmt.Errorf("found %.20q after the object", rest)
	}
	return f, nil
}

func (f fields) isNumber(name string) bool {
	return f[name] != nil && json.Unmarshal(f[name], new(json.Number)) == nil
}

// isConsulEntry reports whether f is from a response of Consul's HTTP API, whose fields differ from those
// of its export.
func (f fields) isConsulEntry() bool {
	return f["Key"] != nil && f["Value"] != nil && f.isNumber("CreateIndex") &&
		f.isNumber("ModifyIndex") && f.isNumber("Flags")
}

// dialect detects an object's dialect from the fields that Consul and etcd always write.
func (f fields) dialect() string {
	switch {
	case f.isNumber("create_revision") && f.isNumber("mod_revision"):
		return DialectEtcd
	case !f.isNumber("flags") || f["value"] == nil:
		return DialectPlain
	}
	for name := range f {
		switch name {
		case "key", "flags", "value", "namespace", "partition":
		default:
			return DialectPlain
		}
	}
	return DialectConsul
}

// isEtcdResponse reports whether f is the response object in which etcdctl wraps its keys.
func (f fields) isEtcdResponse() bool {
	var header fields
	return f["key"] == nil && json.Unmarshal(f["header"], &header) == nil && header["revision"] != nil
}

// isSet reports whether a field has a value other than null, false, 0 or "".
func (f fields) isSet(name string) bool {
	switch string(f[name]) {
	case "", "null", "false", "0", `""`, `"0"`:
		return false
	}
	return true
}

// base64 decodes a base64 field. A missing field is empty, because etcd omits empty values.
func (f fields) base64(name string) ([]byte, error) {
	var text string
	if f[name] != nil && json.Unmarshal(f[name], &text) != nil {
		return nil, fmt.Errorf("%q is not a string", name)
	}
	b, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("%q is not base64", name)
	}
	return b, nil
}

// decoder converts the objects of one file into items.
type decoder struct {
	JSONOptions
	prefix []byte
	noted  map[string]bool
	roles  map[string]role // a cache of roleOf
	chosen string          // Dialect, or else that of the first object; empty before that
	// resembled is the dialect whose fields the first object had, although it was not in base64.
	resembled string
	valued    bool   // some etcd object had a value
	held      []Item // etcd items held back until one has a value
}

func (o JSONOptions) newDecoder(prefix []byte) *decoder {
	if o.Dialect == DialectPlain { // the user has asked for the values as they are
		o.Ignored.Fields = append([]string{base64Field, "flags"}, o.Ignored.Fields...)
	}
	return &decoder{
		JSONOptions: o, prefix: prefix, chosen: o.Dialect, noted: map[string]bool{}, roles: map[string]role{},
	}
}

// heldMax is the number of etcd keys without a value after which the input is assumed to come from
// etcdctl get --keys-only. It limits decoder.held.
const heldMax = 1000

var errKeysOnly = errors.New("the keys from etcd have no values, as in the output of etcdctl get --keys-only: pass --dialect etcd to store empty values")

func (d *decoder) note(text string) {
	if d.Note != nil && !d.noted[text] {
		d.noted[text] = true
		d.Note(text)
	}
}

// decode processes one object and returns the items that are ready.
func (d *decoder) decode(text []byte) ([]Item, error) {
	f, err := parseFields(text)
	if err != nil {
		if d.KeyField == "" && d.Dialect != DialectMap {
			err = errNoPair(err)
		}
		return nil, err
	}
	switch {
	case d.KeyField != "":
		if f.isConsulEntry() {
			d.note("the records are from Consul, and their field Value stays in base64: omit --key-field and --value-field to decode it")
		}
		item, err := d.recordItem(f, text)
		return []Item{item}, err
	case d.Dialect == DialectMap:
		item, err := d.memberItem(f)
		return []Item{item}, err
	}
	// The keys of this etcd response were already returned one by one, or it has none.
	if f.isEtcdResponse() && (f["kvs"] == nil || string(f["kvs"]) == "[]") {
		return nil, d.checkComplete(f)
	}
	if f.isConsulEntry() && f["key"] == nil {
		if err := d.Ignored.check("Session", roleLifetime, string(f["Session"])); err != nil {
			return nil, err
		}
		f = fields{"key": f["Key"], "value": f["Value"], "flags": f["Flags"]}
	}
	if err := d.choose(f); err != nil {
		return nil, err
	}
	if d.chosen != DialectPlain {
		return d.encodedItems(f)
	}
	item, err := d.plainItem(f)
	return []Item{item}, err
}

// checkComplete fails for an etcd response that lacks some of its keys.
func (d *decoder) checkComplete(f fields) error {
	if f.isEtcdResponse() && f.isSet("more") && !d.Ignored.has("more") {
		return errors.New("etcd had more keys than this file contains: export them without --limit, or pass --ignore-field more")
	}
	return nil
}

// checkWrapper checks the fields beside an array of records, which apply to all of them.
func (d *decoder) checkWrapper(f fields) error {
	if err := d.checkComplete(f); err != nil {
		return err
	}
	return d.checkFields(f, d.Records)
}

// choose sets the file's dialect at its first object, and fails if a later one has another.
func (d *decoder) choose(f fields) error {
	if d.Dialect != "" {
		return nil
	}
	looks := f.dialect()
	if looks != DialectPlain && (d.chosen == "" || d.chosen == DialectPlain) {
		_, _, err := f.decoded(looks)
		if err != nil && d.chosen == "" {
			d.resembled = looks
			d.note(fmt.Sprintf("the fields look like an export of %s, but the content is not base64: it is read unchanged", looks))
		}
		if err != nil || looks == d.resembled {
			looks = DialectPlain
		}
	}
	if d.chosen == "" {
		d.chosen = looks
	}
	if looks != d.chosen {
		return fmt.Errorf("this object, with the fields %v, is in the dialect %s, but the first is in the dialect %s, and they differ in what is base64: "+
			"pass --dialect %[2]s or --dialect %[3]s for the whole file, or split it", f, looks, d.chosen)
	}
	return nil
}

// decoded returns the key and the value of an object from etcd or Consul.
func (f fields) decoded(dialect string) (key, value []byte, err error) {
	value, err = f.base64("value")
	switch {
	case err != nil:
	case f["key"] == nil:
		err = errors.New(`"key" is missing`)
	case dialect == DialectEtcd:
		key, err = f.base64("key")
	default:
		var text string
		err = json.Unmarshal(f["key"], &text)
		key = []byte(text)
	}
	return key, value, err
}

// encodedItems processes an object from etcd or Consul, and returns the items that are ready.
func (d *decoder) encodedItems(f fields) ([]Item, error) {
	key, value, err := f.decoded(d.chosen)
	if err != nil {
		return nil, fmt.Errorf("%w: if this is not an export of %s, pass --dialect plain%s", err, d.chosen, wrapperHint(f))
	}
	if string(f[base64Field]) == "true" { // the dialect has decoded the value
		delete(f, base64Field)
	}
	item, err := d.pair(f, key, value)
	switch {
	case err != nil && d.chosen == DialectEtcd:
		return nil, fmt.Errorf("%w; --etcd-snapshot keeps leases", err)
	case err != nil:
		return nil, err
	case d.Dialect != "":
	case d.chosen == DialectEtcd:
		d.note("this is JSON from etcd: keys and values are decoded from base64 (--dialect plain keeps them unchanged)")
	default:
		d.note("this is an export of Consul: values are decoded from base64 (--dialect plain keeps them unchanged)")
	}
	d.held = append(d.held, item)
	d.valued = d.valued || f["value"] != nil
	switch {
	case d.valued || d.Dialect != "":
		return d.release(), nil
	case len(d.held) == heldMax:
		return nil, errKeysOnly
	}
	return nil, nil
}

func (d *decoder) release() (items []Item) {
	items = d.held
	d.held = nil
	return items
}
