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
	// FirstBatchBytesMax is the maximum length of the first batch from a client whose certificate
	// does not identify a user.
	FirstBatchBytesMax = 2 << 10
	// TokenHeader is the gRPC metadata key that carries a token.
	TokenHeader = "authorization"

	tokenBytesMax = 512
)

// CheckToken returns an error if the token or the optional user name is malformed. The error
// reveals neither.
func CheckToken(user, token string) *kv.Error {
	switch {
	case token == "":
		return kv.Errorf(kv.Invalid, "the token is empty: pass the token that kvcli user token printed")
	case len(token) > tokenBytesMax ||
		strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c == ':' || c > '~' }):
		return kv.Errorf(kv.Invalid, "a token is at most %d printable ASCII characters, without spaces or ':': pass only the token that kvcli user token printed", tokenBytesMax)
	case len(user) > kv.UserNameBytesMax:
		return kv.Errorf(kv.Invalid, "the user name sent with a token is limited to %d bytes; it can be omitted", kv.UserNameBytesMax)
	}
	return nil
}

func joinToken(user, token string) string {
	if user == "" {
		return token
	}
	return user + ":" + token
}

// splitToken parses [USER:]TOKEN. A user name may contain colons, as Kubernetes user names do.
func splitToken(s string) (user, token string, err *kv.Error) {
	i := strings.LastIndexByte(s, ':')
	user, token = s[:max(i, 0)], s[i+1:]
	return user, token, CheckToken(user, token)
}

// AppendToken appends a frame of type FrameToken.
func AppendToken(b []byte, user, token string) []byte {
	return endFrame(append(beginFrame(b, FrameToken, 0), joinToken(user, token)...), len(b))
}

// TokenOfBatch returns the credentials in the first frame of a batch. The token is empty if that
// frame is not a FrameToken.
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

// ReadFirstBatch reads the first batch of a pipe connection, which is limited to
// FirstBatchBytesMax. It does not read beyond that batch.
func ReadFirstBatch(from io.Reader) ([]byte, error) {
	var head [lengthBytes]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > FirstBatchBytesMax {
		return nil, kv.Errorf(kv.Denied, "an unauthenticated client sent a batch of %d bytes, but the limit is %d: send the token first, in a batch of its own", n, FirstBatchBytesMax)
	}
	batch := make([]byte, n)
	_, err := io.ReadFull(from, batch)
	return batch, err
}

// Authorization returns a value for TokenHeader. It uses the Basic scheme, because a user name need
// not be ASCII.
func Authorization(user, token string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(joinToken(user, token)))
}

// TokenOfCall returns the credentials of the incoming gRPC call of ctx. The token is empty if the
// call has none.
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
	return "", "", kv.Errorf(kv.Invalid, `the header %s must appear exactly once, as "Bearer TOKEN" or "Bearer USER:TOKEN"`, TokenHeader)
}
