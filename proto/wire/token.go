package wire

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/kv"
)

const (
	// FirstBatchBytesMax is the longest first batch of a client that its certificate does not make known.
	FirstBatchBytesMax = 2 << 10
	// TokenHeader is where a gRPC call has its token.
	TokenHeader = "authorization"

	tokenBytesMax = 512
)

// CheckToken refuses what cannot be a token and its user, who may be empty. The error shows neither.
func CheckToken(user, token string) *kv.Error {
	switch {
	case token == "":
		return kv.Errorf(kv.Invalid, "the token is empty: give what kvcli user token has printed")
	case len(token) > tokenBytesMax || strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c == ':' || c > '~' }):
		return kv.Errorf(kv.Invalid, "a token is at most %d characters of printable ASCII, without blanks or ':': give only the token that kvcli user token has printed", tokenBytesMax)
	case len(user) > kv.UserNameBytesMax:
		return kv.Errorf(kv.Invalid, "the user's name beside a token has at most %d bytes: it may be left out", kv.UserNameBytesMax)
	}
	return nil
}

func joinToken(user, token string) string {
	if user == "" {
		return token
	}
	return user + ":" + token
}

// splitToken reads [USER:]TOKEN. A name may have colons, as those of Kubernetes do.
func splitToken(s string) (user, token string, err *kv.Error) {
	i := strings.LastIndexByte(s, ':')
	user, token = s[:max(i, 0)], s[i+1:]
	return user, token, CheckToken(user, token)
}

// AppendToken adds a frame of type FrameToken.
func AppendToken(b []byte, user, token string) []byte {
	return endFrame(append(beginFrame(b, FrameToken, 0), joinToken(user, token)...), len(b))
}

// TokenOfBatch is what the first frame of a batch says, if that is a FrameToken; else the token is empty.
func TokenOfBatch(batch []byte) (user, token string, err *kv.Error) {
	b, err := OpenBatch(batch)
	if err != nil {
		return "", "", err
	}
	if f, ok := b.Next(); ok && f.Type == FrameToken {
		return splitToken(string(f.Body))
	}
	return "", "", nil
}

// ReadFirstBatch reads one batch of at most FirstBatchBytesMax from the beginning of a pipe, and nothing behind it.
func ReadFirstBatch(from io.Reader) ([]byte, error) {
	var head [lengthBytes]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > FirstBatchBytesMax {
		return nil, kv.Errorf(kv.Denied, "a batch of %d bytes from an unknown user, who may send %d: send the token first, in a batch of its own", n, FirstBatchBytesMax)
	}
	batch := make([]byte, n)
	_, err := io.ReadFull(from, batch)
	return batch, err
}

// Authorization is a value for TokenHeader. Its scheme is Basic, since a name need not be ASCII.
func Authorization(user, token string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(joinToken(user, token)))
}

// TokenOfCall is what came with the gRPC call that a context belongs to; the token is empty if nothing did.
func TokenOfCall(ctx context.Context) (user, token string, err *kv.Error) {
	values := metadata.ValueFromIncomingContext(ctx, TokenHeader)
	if len(values) == 0 {
		return "", "", nil
	}
	switch scheme, rest, _ := strings.Cut(values[0], " "); {
	case len(values) > 1:
	case strings.EqualFold(scheme, "Bearer"):
		return splitToken(rest)
	case strings.EqualFold(scheme, "Basic"):
		if text, bad := base64.StdEncoding.DecodeString(rest); bad == nil {
			return splitToken(string(text))
		}
	}
	return "", "", kv.Errorf(kv.Invalid, `the header %s must come once, as "Bearer TOKEN" or "Bearer USER:TOKEN"`, TokenHeader)
}
