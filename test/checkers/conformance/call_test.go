package conformance

import (
	"encoding/hex"
	"fmt"
	"iter"
	"reflect"
	"strings"
)

// data is a key or a value. It is hexadecimal in JSON.
type data string

func (d data) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, []byte(d)), nil }

func (d *data) UnmarshalText(text []byte) error {
	b, err := hex.AppendDecode(nil, text)
	*d = data(b)
	return err
}

func (d data) String() string {
	if len(d) > 40 {
		return fmt.Sprintf("%q...(%d bytes)", string(d[:6]), len(d))
	}
	return fmt.Sprintf("%q", string(d))
}

// call is one step of a program. The zero value of a field means that it is not given.
type call struct {
	Op       string
	Session  int // the transaction or snapshot in which the call runs
	Handle   int // an iterator, a watch, a lock or a leadership
	Keyspace string

	Key, Value         data
	Keys               []data
	Prefix, Start, End data // a range has a prefix or bounds
	At                 uint64
	Limit              int
	Take               int // the number of rows after which an iterator stays open; 0 takes all
	Reverse, KeysOnly  bool
	Peek, Initial      bool
	Batch              bool // a watch delivers all transactions that are ready together
	Expiry             bool // a get or scan also returns expiry times

	Delta     int64
	TTL       int64 // milliseconds
	Lease     int64
	Keep      bool
	NoTTL     bool
	If        string // "absent", "exists", "version", "value" or "between"
	IfVersion uint64
	IfValue   data
	Min, Max  int64 // for "between"; the extreme integers stand for no bound

	ForUpdate bool
	Priority  int8
	Buckets   int // of a new keyspace, which otherwise is split at Key

	Name        string // of a lock or a group
	Election    bool   // the call refers to the group's leadership instead of its lock
	Fence       uint64 // a fencing token
	Token       string // a resume token or a commit token
	Idempotency string

	Managed    bool // the transaction runs in the client's retry loop
	Resend     bool // the first response is lost, and the request is sent again
	GiveUp     bool // no response arrives before the caller's deadline
	Everywhere bool // all running kvcli scripts make the call
	Spelling   int  // chooses the node, the page size and one of the equivalent forms of the call
}

// spelled reports whether the call uses the nth alternative form that its driver has.
func (c call) spelled(n int) bool { return c.Spelling>>n&1 == 1 }

// row is a pair, an entry of a listing, a version in a history, or an event. An event without a key
// reports progress.
type row struct {
	Key, Value        data
	Version           uint64 // 0 for a transaction's own write
	Deleted, IsPrefix bool
	Expires           int64 // Unix milliseconds, if the call asked for them
	Expired           bool  // the deletion of an event is that of a TTL or lease
	HasPrev           bool
	Prev              data
	Token             string
}

// result is the response to a call.
type result struct {
	// Err is an error kind of docs/build/api.md. If the interface does not distinguish some kinds,
	// it lists them all, separated by spaces.
	Err, Message string
	Rows         []row
	Stamp        uint64 // the commit timestamp, if the interface reports it
	Number       int64  // a count, a sum, a fencing token, or an expiry time in Unix milliseconds
	Left         int64  // the milliseconds until the expiry
	Lease        int64
	Bytes        int64
	Batches      []int64 // the number of keys in each commit of a batched deletion
	Appended     []data  // the keys of a commit's appends
	Committed    bool
	Token        string // the commit token of an ambiguous write
	Idempotency  string // the idempotency key of an ambiguous write
}

// ok stands for success in a list of error kinds.
const ok = ""

// is reports whether the result has one of the kinds.
func (r result) is(kinds ...string) bool {
	for _, kind := range kinds {
		if strings.Contains(" "+r.Err+" ", " "+kind+" ") {
			return true
		}
	}
	return false
}

func (c call) String() string   { return describe(c) }
func (r row) String() string    { return "{" + describe(r) + "}" }
func (r result) String() string { return "{" + describe(r) + "}" }

// describe prints the fields of a struct that are set.
func describe(of any) string {
	var words []string
	v := reflect.ValueOf(of)
	for i := range v.NumField() {
		if f := v.Field(i); !f.IsZero() {
			text := fmt.Sprint(f.Interface())
			if f.Kind() == reflect.String && len(text) > 300 {
				text = text[:100] + "..." + text[len(text)-200:]
			}
			words = append(words, v.Type().Field(i).Name+"="+text)
		}
	}
	return strings.Join(words, " ")
}

// driver makes calls through one interface. It knows nothing of the model.
type driver interface {
	do(call) result
	close()
}

// refusal is an error whose kind is known.
type refusal struct{ Kind, Message string }

func (r refusal) Error() string { return r.Message }

// iterators holds the open iterators of a driver, by handle.
type iterators map[int]struct {
	next func() (row, error, bool)
	stop func()
}

// open starts an iterator, and takes its first rows.
func (all iterators) open(c call, rows iter.Seq2[row, error]) (result, error) {
	it := all[c.Handle]
	it.next, it.stop = iter.Pull2(rows)
	all[c.Handle] = it
	return all.take(c)
}

func (all iterators) take(c call) (r result, _ error) {
	for c.Take == 0 || len(r.Rows) < c.Take {
		next, err, more := all[c.Handle].next()
		if err != nil || !more {
			all[c.Handle].stop()
			return r, err
		}
		r.Rows = append(r.Rows, next)
	}
	return r, nil
}

func (all iterators) close() {
	for _, it := range all {
		it.stop()
	}
}
