package wire

import "github.com/kvd-db/kvd/kv"

// appendOperands appends the fields of a condition other than its kind.
func appendOperands(b []byte, x *kv.Expect) []byte {
	switch x.Kind {
	case kv.ExpectVersion:
		return appendTimestamp(b, x.Version)
	case kv.ExpectValue:
		return kv.AppendBytes(b, x.Value)
	case kv.ExpectBetween:
		return appendVarint(appendVarint(b, x.Min), x.Max)
	}
	return b
}

// expect decodes the output of appendOperands.
func (r *reader) expect(kind kv.ExpectKind) kv.Expect {
	x := kv.Expect{Kind: kind}
	switch kind {
	case kv.ExpectNothing, kv.ExpectAbsent, kv.ExpectPresent:
	case kv.ExpectVersion:
		x.Version = r.timestamp()
	case kv.ExpectValue:
		x.Value = r.Bytes()
	case kv.ExpectBetween:
		x.Min = r.varint()
		x.Max = r.varint()
	default:
		r.fail()
	}
	return x
}

// appendReadMark appends a key that was read, or a check. No valid key is empty, so an empty one
// announces the longer form.
func appendReadMark(b []byte, m kv.ReadMark) []byte {
	if !m.IsCheck() && len(m.Key) > 0 {
		return kv.AppendBytes(b, m.Key)
	}
	var x kv.Expect
	if m.IsCheck() {
		x = *m.Expect
	}
	return appendOperands(kv.AppendBytes(append(b, 0, byte(x.Kind)), m.Key), &x)
}

func (r *reader) readMark() kv.ReadMark {
	m := kv.ReadMark{Key: r.Bytes()}
	if len(m.Key) > 0 {
		return m
	}
	kind := kv.ExpectKind(r.Byte())
	m.Key = r.Bytes()
	if kind != kv.ExpectNothing {
		m.Expect = new(r.expect(kind))
	}
	return m
}
