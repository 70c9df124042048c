package wire

import (
	"bytes"
	"unicode/utf8"
)

// ownerMark starts the body of an owner frame. Like acceptsParts, it cannot be mistaken for a locality.
const ownerMark = "\xff\x02"

// ownerBytesMax allows for any user's name or address.
const ownerBytesMax = 256

// AppendOwner appends the frame with which a node says that it has metered the requests of its stream,
// and names the client for which it sends the following ones. owner is empty for its own work. Like the
// frame of AppendLocality, it is a cancel frame with ID 0.
func AppendOwner(b []byte, owner string) []byte {
	return endFrame(append(append(beginFrame(b, FrameCancel, 0), ownerMark...), owner...), len(b))
}

// Owner returns the name in a frame written by AppendOwner. ok is false for any other frame.
func (f *Frame) Owner() (owner string, ok bool) {
	name, ok := bytes.CutPrefix(f.Body, []byte(ownerMark))
	if !ok || f.Type != FrameCancel || f.ID != 0 || len(name) > ownerBytesMax || !utf8.Valid(name) {
		return "", false
	}
	return string(name), true
}

// OwnerKey is the context key of the client for which a node makes a request. Its value is a
// fmt.Stringer, whose text goes to AppendOwner.
type OwnerKey struct{}
