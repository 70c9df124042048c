package api

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/kv"
)

// neverEmpty has the optional fields whose absence selects a default or drops a protection. If one is set
// but empty, it probably comes from an unset variable.
var neverEmpty = map[protoreflect.Name]bool{
	"keyspace": true, "keyspace_id": true, "lease": true, "idempotency_key": true, "token": true,
	"delimiter": true, "scheme": true,
}

// checkBlanks refuses a request that has one of those fields set but empty, at any depth.
func checkBlanks(m protoreflect.Message) (err error) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
			if f.HasOptionalKeyword() && neverEmpty[f.Name()] && v.Equal(f.Default()) {
				err = invalid("%s is empty or 0: give it a value, or leave it out", f.Name())
			}
		case f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				if blank := checkBlanks(v.List().Get(i).Message()); blank != nil {
					err = invalid("in element %d of %s: %v", i+1, f.Name(), kv.AsError(blank).Quote())
				}
			}
		case !f.IsMap():
			err = checkBlanks(v.Message())
		}
		return err == nil
	})
	return err
}
