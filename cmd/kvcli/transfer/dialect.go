package transfer

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"time"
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
	Dialect string            // if empty, detected from each object's fields
	Note    func(note string) // called once per assumption or loss of data; may be nil
	// KeyField, if set, makes each object a record that has its key in this field. The value is
	// ValueField, or else the whole record. Both may be paths such as address.city.
	KeyField, ValueField string
}

// fields is a JSON object. It is a map so that names match exactly; a struct would accept "Value"
// for "value".
type fields map[string]json.RawMessage

func parseFields(text []byte) (f fields, err error) {
	if f = simplePair(text); f == nil {
		err = json.Unmarshal(text, &f)
	}
	return f, err
}

func (f fields) isNumber(name string) bool {
	return f[name] != nil && json.Unmarshal(f[name], new(json.Number)) == nil
}

// isConsulEntry reports whether f is from a response of Consul's HTTP API, whose fields differ from those
// of its export.
func (f fields) isConsulEntry() bool {
	return f["Key"] != nil && f["Value"] != nil && f.isNumber("CreateIndex") && f.isNumber("ModifyIndex") && f.isNumber("Flags")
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
	prefix  []byte
	noted   map[string]bool
	decoded bool   // some object was decoded from base64
	valued  bool   // some etcd object had a value
	held    []Item // etcd items held back until one has a value
}

// heldMax is the number of etcd keys without a value after which the input is assumed to come from
// etcdctl get --keys-only. It limits decoder.held.
const heldMax = 1000

var errKeysOnly = errors.New("the keys from etcd have no values, as in the output of etcdctl get --keys-only: pass --dialect etcd to store empty values")

func (d *decoder) note(text string) {
	if d.Note != nil && !d.noted[text] {
		if d.noted == nil {
			d.noted = map[string]bool{}
		}
		d.noted[text] = true
		d.Note(text)
	}
}

// decode processes one object and returns the items that are ready.
func (d *decoder) decode(text []byte) ([]Item, error) {
	if err := checkText(text); err != nil {
		return nil, err
	}
	f, err := parseFields(text)
	if err != nil {
		if d.KeyField == "" && d.Dialect != DialectMap {
			err = errNoPair(err)
		}
		return nil, err
	}
	switch {
	case d.KeyField != "":
		d.noteExpiry(f, expiresField)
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
	if f.isEtcdResponse() && f["kvs"] == nil {
		if f.isSet("more") {
			d.note("etcd had more keys than this file contains: it was exported with --limit")
		}
		return nil, nil
	}
	if f.isConsulEntry() && f["key"] == nil {
		if f.isSet("Session") {
			d.note("some keys were locked by a session in Consul, but have no lease in kvd")
		}
		f = fields{"key": f["Key"], "value": f["Value"], "flags": f["Flags"]}
	}
	dialect := d.Dialect
	if dialect == "" {
		dialect = f.dialect()
	}
	if dialect != DialectPlain {
		items, err := d.decodeBase64(f, dialect)
		if err == nil || d.Dialect != "" || d.decoded {
			return items, err
		}
		d.Dialect = DialectPlain // not base64, so the file only resembles an etcd or Consul export
		d.note(fmt.Sprintf("the fields look like an export of %s, but the content is not base64: it is read unchanged", dialect))
	}
	d.noteExpiry(f, foreignExpiryFields...)
	item, err := f.plainItem(d.prefix)
	return append(d.release(), item), err
}

func (d *decoder) decodeBase64(f fields, dialect string) ([]Item, error) {
	var key []byte
	value, err := f.base64("value")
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
	if err != nil {
		return nil, fmt.Errorf("%w: if this is not an export of %s, pass --dialect plain", err, dialect)
	}
	d.decoded = true
	d.noteLosses(f, dialect)
	d.held = append(d.held, pairItem(d.prefix, key, value, time.Time{}))
	d.valued = d.valued || f["value"] != nil
	switch {
	case d.valued || d.Dialect != "":
		return d.release(), nil
	case len(d.held) == heldMax:
		return nil, errKeysOnly
	}
	return nil, nil
}

func (d *decoder) noteLosses(f fields, dialect string) {
	switch {
	case d.Dialect != "":
	case dialect == DialectEtcd:
		d.note("this is JSON from etcd: keys and values are decoded from base64 (--dialect plain keeps them unchanged)")
	default:
		d.note("this is an export of Consul: values are decoded from base64 (--dialect plain keeps them unchanged)")
	}
	if f.isSet("lease") {
		d.note("some keys had a lease in etcd but will not expire in kvd: use --etcd-snapshot to keep leases")
	}
	if f.isSet("flags") {
		d.note("some keys had flags in Consul, which are not stored")
	}
}

// foreignExpiryFields are the usual names of an expiry in the files of other programs. Their unit
// and starting point are unknown.
var foreignExpiryFields = []string{"ttl", "TTL", "expires", "expires_at", "expiry", "expiration", "lease"}

// noteExpiry reports those of the named fields that are set, because they are not applied.
func (d *decoder) noteExpiry(f fields, names ...string) {
	for _, name := range names {
		if f.isSet(name) {
			d.note(expiryNote(name))
		}
	}
}

func expiryNote(field string) string {
	return fmt.Sprintf("the field %.40q does not give these keys a TTL: only %s does, and not with --key-field or --whole-row", field, expiresField)
}

func (d *decoder) release() (items []Item) {
	items, d.held = d.held, nil
	return items
}
