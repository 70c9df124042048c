package client

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// position is the content of a ResumeToken.
type position struct {
	cluster  uint64
	keyspace kv.KeyspaceID
	after    Timestamp
	digest   uint64 // of the range; 0 in a token from before kv.VersionSafeDefaults, which fits any range
}

func (p position) token() ResumeToken {
	t := fmt.Appendf(nil, ResumePrefix+"%x.%d.%d", p.cluster, p.keyspace, uint64(p.after))
	if p.digest != 0 {
		t = fmt.Appendf(t, ".%x", p.digest)
	}
	return t
}

// parseResume is the inverse of position.token. It returns the zero position for a malformed token.
func parseResume(t ResumeToken) (p position) {
	// The digest may be missing. The comparison below notices any other error.
	_, _ = fmt.Sscanf(string(t), ResumePrefix+"%x.%d.%d.%x", &p.cluster, &p.keyspace, &p.after, &p.digest)
	if !bytes.Equal(bytes.TrimSpace(t), p.token()) { // the newline of a file may follow
		return position{}
	}
	return p
}

// digest identifies the keys of the range, however its bounds are written. Users store it in their
// tokens, so it must never change.
func (r Range) digest() uint64 {
	if len(r.Start) == 0 {
		r.Start = All().Start
	}
	sum := sha256.Sum256(append(kv.AppendString(nil, string(r.Start)), r.End...))
	return binary.BigEndian.Uint64(sum[:])
}
