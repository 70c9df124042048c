package transfer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// This file recognizes the fields and columns beside a value that say how to read it, or when it ends.
// Storing the value without them would change it, so such a file is refused.

// Ignored selects the fields and columns whose loss the user accepts.
type Ignored struct {
	Expiry bool     // all that give a key a lifetime
	Fields []string // names, in any case
}

func (i Ignored) has(name string) bool {
	return slices.ContainsFunc(i.Fields, func(f string) bool { return strings.EqualFold(f, strings.TrimSpace(name)) })
}

// keepsExpiry reports whether expiresField is applied.
func (i Ignored) keepsExpiry() bool { return !i.Expiry && !i.has(expiresField) }

// role is what a field says about the value beside it.
type role int

const (
	roleNone       role = iota
	roleLifetime        // when the key ends
	roleMeaning         // how to decode the value, or that it is deleted
	roleDescriptor      // like roleMeaning, but only with one of tellingValues
)

// The patterns of names match lower-case words that are joined by underscores.
var (
	wordBoundary  = regexp.MustCompile(`([a-z0-9])([A-Z])|[^\pL\pN]+`)
	lifetimeNames = regexp.MustCompile(`expir|^(ex|px|exat|pxat)$` +
		`|(^|_)(p?ttl|evict|ephemeral|life_?(time|span)|valid_?(until|till|thr|for)|max_?age|not_?after|time_?to_?live)` +
		`|(^|_)(exp|leased?|leaseid|deadline|timeout|retention|until|valid_?to|(delete|purge|remove)_?(at|after|on))(_|$)`)
	meaningNames = regexp.MustCompile(`base_?(16|32|64)|encod|compress|encrypt|^flags$` +
		`|(^|_)(b64|hex|enc|charset|binary|gzip|gzipped|zstd|codec|cipher|serializer|deleted?|removed|tombstone)(_|$)`)
	descriptorNames = regexp.MustCompile(`(^|_)(type|format|kind|op|operation|action|verb|event)$`)
	tellingValues   = regexp.MustCompile(`base_?64|b64|^hex|binary|gzip|zstd|^(bytes|blob|d|del|deleted?|removed?)$`)

	// Redis reports the TTL -1 for a permanent key.
	unsetValues = strings.Fields("null false 0 0.0 -1 no none never [] {}")
	textValues  = strings.Fields("utf-8 utf8 ascii text plain identity raw string json")
)

func roleOf(name string) role {
	switch words := strings.ToLower(wordBoundary.ReplaceAllString(strings.TrimSpace(name), "${1}_${2}")); {
	case lifetimeNames.MatchString(words):
		return roleLifetime
	case meaningNames.MatchString(words):
		return roleMeaning
	case descriptorNames.MatchString(words):
		return roleDescriptor
	}
	return roleNone
}

// check fails if a field with the role r has a value that matters, and is not ignored.
func (i Ignored) check(name string, r role, value string) error {
	if r == roleNone {
		return nil
	}
	switch plain := strings.ToLower(strings.Trim(value, "\" \t")); {
	case plain == "", slices.Contains(unsetValues, plain), i.has(name):
	case r == roleLifetime && !i.Expiry:
		return fmt.Errorf("%.40q is %.40s, but the key would never expire: give its end in %s, as a time such as 2030-01-31T12:00:00Z, "+
			"or pass --without-expiry to make the keys permanent", name, value, expiresField)
	case r == roleMeaning && !slices.Contains(textValues, plain),
		r == roleDescriptor && tellingValues.MatchString(plain):
		return fmt.Errorf("%.40[1]q is %.40[2]s, which may change the meaning of the value, but would not be stored: "+
			"convert the file, or pass --ignore-field %.40[1]q to store the values as they are", name, value)
	}
	return nil
}

// rolesMax limits decoder.roles.
const rolesMax = 1024

// fieldDepthMax limits the search in objects and arrays that are not stored, which parses each level again.
const fieldDepthMax = 8

// checkFields checks the fields of f and of all that it contains, except for the paths that the import uses.
func (d *decoder) checkFields(f fields, used ...string) error {
	return d.checkBelow(f, "", 0, used)
}

// checkBelow is checkFields for an object whose fields have paths that begin with prefix.
func (d *decoder) checkBelow(f fields, prefix string, depth int, used []string) error {
	for _, name := range slices.Sorted(maps.Keys(f)) {
		path, text := prefix+name, f[name]
		if slices.Contains(used, path) || d.Ignored.has(name) || d.Ignored.has(path) {
			continue
		}
		isObject := bytes.HasPrefix(text, []byte("{"))
		enclosesUsed := isObject &&
			slices.ContainsFunc(used, func(u string) bool { return strings.HasPrefix(u, path+".") })
		if r := d.roleOf(name); r != roleNone && !enclosesUsed {
			if err := d.Ignored.check(name, r, string(text)); err != nil {
				return err
			}
		}
		if enclosesUsed || depth < fieldDepthMax {
			if err := d.checkInside(text, path+".", depth+1, used); err != nil {
				return fmt.Errorf("in %.40q: %w", name, err)
			}
		}
	}
	return nil
}

// checkInside checks the fields of an object, or of the objects in an array. They share the array's path.
func (d *decoder) checkInside(text json.RawMessage, prefix string, depth int, used []string) error {
	var elements []json.RawMessage
	switch {
	case bytes.HasPrefix(text, []byte("{")):
		inner, err := parseFields(text)
		if err != nil {
			return err
		}
		return d.checkBelow(inner, prefix, depth, used)
	case bytes.HasPrefix(text, []byte("[")) && depth <= fieldDepthMax && json.Unmarshal(text, &elements) == nil:
		for _, element := range elements {
			if err := d.checkInside(element, prefix, depth+1, used); err != nil {
				return err
			}
			if err := d.checkBelow(tagOf(element), prefix, depth, used); err != nil {
				return err
			}
		}
	}
	return nil
}

// tagOf returns the field that an element such as {"name": "ttl", "value": 60} stands for, or nil.
func tagOf(element json.RawMessage) fields {
	var tag struct { // package json matches these names in any case
		Name, Key string
		Value     json.RawMessage
	}
	if json.Unmarshal(element, &tag) != nil || tag.Value == nil {
		return nil
	}
	return fields{cmp.Or(tag.Name, tag.Key): tag.Value}
}

func (d *decoder) roleOf(name string) role {
	r, known := d.roles[name]
	if !known {
		r = roleOf(name)
		if len(d.roles) < rolesMax {
			d.roles[name] = r
		}
	}
	return r
}

// expiry returns the time in the field expiresField, or the zero time.
func (d *decoder) expiry(f fields) (at time.Time, _ error) {
	if f.isSet(expiresField) && d.Ignored.keepsExpiry() && json.Unmarshal(f[expiresField], &at) != nil {
		return at, errNoTime(string(f[expiresField]))
	}
	return at, nil
}

func errNoTime(text string) error {
	return fmt.Errorf("%s is %.42s, which is not a time such as 2030-01-31T12:00:00Z", expiresField, text)
}
