package queues

import (
	"encoding/json"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// ProcessHeader is the HTTP header or gRPC metadata key with which a caller of Lock gives its Process.
// Unlike a field of the request, it is ignored by nodes of 0.6.0.
const ProcessHeader = "kvd-process"

const (
	processBytesMax = 4 << 10
	fieldBytesMax   = 128
)

// Process is how a contender for a lock describes itself. Any field may be missing. Whoever may take
// the lock may store any text, so it proves nothing, and must be escaped for display.
type Process struct {
	User    string `json:"user,omitempty"`
	Host    string `json:"host,omitempty"`
	PID     uint32 `json:"pid,omitempty"`
	Program string `json:"program,omitempty"` // without its arguments, which may hold secrets
}

// ThisProcess returns the encoded description of the running process.
var ThisProcess = sync.OnceValue(func() string {
	p := Process{User: strconv.Itoa(os.Getuid()), PID: uint32(os.Getpid())}
	account, err := user.Current()
	if err == nil { // containers often have no name for their user
		p.User = account.Username
	}
	p.Host, _ = os.Hostname() // the field is optional
	if len(os.Args) > 0 {
		p.Program = filepath.Base(os.Args[0])
	}
	return p.Encode()
})

// Encode returns the value of a lock's key. It shortens long fields.
func (p Process) Encode() string {
	for _, field := range []*string{&p.User, &p.Host, &p.Program} {
		*field = strings.ToValidUTF8((*field)[:min(len(*field), fieldBytesMax)], "")
	}
	text, _ := json.Marshal(p) // strings and numbers cannot fail
	return string(text)
}

// ParseProcess decodes a description. It ignores the fields that later releases may add.
func ParseProcess(text []byte) (Process, *kv.Error) {
	var p Process
	if len(text) > processBytesMax || json.Unmarshal(text, &p) != nil ||
		max(len(p.User), len(p.Host), len(p.Program)) > fieldBytesMax {
		return Process{}, kv.Errorf(kv.Invalid,
			"a process is described by a JSON object with the number pid, and the strings user, host and program of at most %d bytes each",
			fieldBytesMax)
	}
	return p, nil
}

// Process returns the description of a lock's contender, which is zero if it has given no valid one.
func (e Entry) Process() Process {
	p, _ := ParseProcess(e.Value)
	return p
}
