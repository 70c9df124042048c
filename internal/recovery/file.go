package recovery

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// A file consists of a header line followed by JSON. The header holds the kind of file, the format
// version and the checksum of the JSON.
const (
	fileHead        = "kvd-recovery %s %d %016x\n"
	fileFormat      = 1
	kindDescription = "description"
	kindPlan        = "plan"
)

// Encode returns the description in its file format.
func (d *Description) Encode() []byte { return encode(kindDescription, d) }

// Encode returns the plan in its file format.
func (p *Plan) Encode() []byte { return encode(kindPlan, p) }

// DecodeDescription parses a description file. The caller should prefix an error message with the
// file's name, which is its subject.
func DecodeDescription(b []byte) (*Description, error) {
	d := &Description{}
	return d, decode(kindDescription, b, d)
}

// DecodePlan parses a plan file. The caller should prefix an error message with the file's name,
// which is its subject.
func DecodePlan(b []byte) (*Plan, error) {
	p := &Plan{}
	return p, decode(kindPlan, b, p)
}

func encode(kind string, v any) []byte {
	body, err := json.Marshal(v)
	invariant.Check(err == nil, "cannot encode a %s: %v", kind, err)
	return withHead(kind, append(body, '\n'))
}

func withHead(kind string, body []byte) []byte {
	return append(fmt.Appendf(nil, fileHead, kind, fileFormat, hash(body)), body...)
}

func decode(kind string, b []byte, v interface{ validate() error }) error {
	head, body, _ := bytes.Cut(b, []byte("\n"))
	var is string
	var format int
	var sum uint64
	switch _, err := fmt.Sscanf(string(head)+"\n", fileHead, &is, &format, &sum); {
	case err != nil || is != kind:
		return kv.Errorf(kv.Invalid, "is not a %s file of kvd recover: see kvd recover --help", kind)
	case format != fileFormat:
		return kv.Errorf(kv.Denied, "has format %d, but this kvd supports format %d: use the same kvd binary for all steps", format, fileFormat)
	case sum != hash(body):
		return kv.Errorf(kv.Corruption, "is truncated or was modified: copy it again")
	}
	err := json.Unmarshal(body, v)
	if err == nil {
		err = v.validate()
	}
	if err != nil {
		return kv.Errorf(kv.Corruption, "is not a valid %s (%q): create it again", kind, err.Error())
	}
	return nil
}
