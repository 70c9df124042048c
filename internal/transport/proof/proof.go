// Package proof encodes the credentials with which a caller that has no verified certificate gets access
// to keyspaces that etcd's authentication protects (rule U15). They travel in a gRPC header, and in a
// frame of a stream. Nodes of release 0.6.0 ignore both.
package proof

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"

	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// These are the limits of a Proof. Each password can cost the node one bcrypt computation for each
// protected keyspace.
const (
	PasswordsMax     = 8
	PasswordBytesMax = 72 // bcrypt's limit
	TokenKeysMax     = 256
)

// Proof holds a caller's credentials.
type Proof struct {
	// Instance is the random ID of a node's process, which it tells only to the nodes that it has links
	// to. It is 0 for a client.
	Instance uint64
	// Passwords are those of the user root in any keyspaces.
	Passwords []string
	// TokenKeys are the keys that the caller chose when it replaced the etcd users of keyspaces. It could
	// sign root's tokens with them, so they are as good as the password.
	TokenKeys []kv.EtcdTokenKey
}

// Empty reports whether p has no credentials.
func (p Proof) Empty() bool { return p.Instance == 0 && len(p.Passwords)+len(p.TokenKeys) == 0 }

func (p Proof) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, p.Instance), uint64(len(p.Passwords)))
	for _, password := range p.Passwords {
		b = kv.AppendString(b, password)
	}
	b = binary.AppendUvarint(b, uint64(len(p.TokenKeys)))
	for _, key := range p.TokenKeys {
		b = kv.AppendBytes(b, key[:])
	}
	return b
}

// decode returns an empty Proof if b is malformed.
func decode(b []byte) Proof {
	d := kv.NewDecoder("the proof", b)
	p := Proof{Instance: d.Uint64()}
	for range d.Count(PasswordsMax, 1) {
		p.Passwords = append(p.Passwords, d.String(PasswordBytesMax))
	}
	for range d.Count(TokenKeysMax, 1) {
		var key kv.EtcdTokenKey
		copy(key[:], d.Bytes(len(key)))
		p.TokenKeys = append(p.TokenKeys, key)
	}
	if d.Err() != nil { // newer releases may append fields
		return Proof{}
	}
	return p
}

// Header is the gRPC metadata key of a proof.
const Header = "kvd-proof"

// HeaderValue returns the value of Header.
func (p Proof) HeaderValue() string { return base64.StdEncoding.EncodeToString(p.append(nil)) }

// OfCall returns the proof of the incoming call of ctx. It is empty if it is missing or malformed.
func OfCall(ctx context.Context) Proof {
	values := metadata.ValueFromIncomingContext(ctx, Header)
	if len(values) != 1 {
		return Proof{}
	}
	b, err := base64.StdEncoding.DecodeString(values[0])
	if err != nil {
		return Proof{}
	}
	return decode(b)
}

// frameMark starts the body of a proof frame, which is a cancel frame with ID 0. It is invalid UTF-8, so
// that no release takes the frame for a locality.
const frameMark = "\xff\x03"

// AppendFrame appends the frame that applies p to the following requests of a stream, unless p is empty.
func (p Proof) AppendFrame(b []byte) []byte {
	if p.Empty() {
		return b
	}
	frame := p.append(append([]byte{byte(wire.FrameCancel), 0}, frameMark...))
	return append(binary.BigEndian.AppendUint32(b, uint32(len(frame))), frame...)
}

// OfFrame returns the proof in a frame written by AppendFrame. ok is false for any other frame.
func OfFrame(f wire.Frame) (_ Proof, ok bool) {
	body, ok := bytes.CutPrefix(f.Body, []byte(frameMark))
	if !ok || f.Type != wire.FrameCancel || f.ID != 0 {
		return Proof{}, false
	}
	return decode(body), true
}
