package conformance

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// cliDriver uses the kvcli binary. A call runs as a process of its own or as a line of a script,
// which keeps its connection from call to call.
type cliDriver struct {
	p         *program
	all       []*process
	idle      []*process       // scripts without a transaction
	busy      map[int]*process // scripts by session, and lock holders by handle
	iterators iterators
}

func newCLIDriver(p *program) driver {
	return &cliDriver{p: p, busy: map[int]*process{}, iterators: iterators{}}
}

func (d *cliDriver) close() {
	d.iterators.close()
	for _, c := range d.all {
		c.close()
	}
}

func (d *cliDriver) start(args ...string) *process {
	c := d.p.start(d.p.cluster.Binaries.KVCLI, append([]string{"--notation", "--timeout", cluster.Patience.String()}, args...)...)
	d.all = append(d.all, c)
	return c
}

// exitKinds lists the error kinds for which each exit code stands.
var exitKinds = map[int]string{
	0: ok, 1: "limit", 2: "invalid", 3: "not_found key_not_found no_lease", 4: "conflict expectation_failed locked exists",
	5: "unavailable", 6: "ambiguous", 7: "denied", 124: "timeout",
}

// refused is the kind of an error in a script, which has no exit code for each line.
const refused = "invalid limit denied not_found key_not_found no_lease expectation_failed unavailable exists"

var (
	scriptError    = regexp.MustCompile(`(?m)^line \d+: (warning)?`)
	scriptConflict = regexp.MustCompile(`nothing was written, try again`)
	commitToken    = regexp.MustCompile(`kvcli outcome ([\w-]+)`)
)

func (d *cliDriver) do(c call) (r result) {
	if c.Op == "put" && c.If != "" && c.Session != 0 { // cas would read the key, and fail at once
		guard := call{Op: "check", Session: c.Session, Keyspace: c.Keyspace, Key: c.Key, If: c.If, IfVersion: c.IfVersion, IfValue: c.IfValue}
		if r = d.do(guard); r.Err != ok {
			return r
		}
		c.If = ""
	}
	var err error
	switch c.Op {
	case "watch":
		r, err = d.iterators.open(c, func(yield func(row, error) bool) { d.watch(c, yield) })
	case "next":
		r, err = d.iterators.take(c)
	case "abandon":
		d.iterators[c.Handle].stop()
	case "acquire": // the job holds the lock until its input ends
		job := d.start("lock", c.Name, "--try", "--ttl", c.duration().String(), "--", "sh", "-c", "echo $KVD_LOCK_TOKEN; exec cat")
		d.busy[c.Handle] = job
		job.lines.Scan()
		if _, err := fmt.Sscan(job.lines.Text(), &r.Number); err != nil {
			return d.finish(job, c)
		}
	case "release":
		return d.finish(d.busy[c.Handle], c)
	default:
		for i := 1; c.Everywhere && i < len(d.idle); i++ { // the scripts take turns
			d.inScript(c)
		}
		if c.Session != 0 || c.GiveUp || c.Everywhere || c.spelled(0) {
			r = d.inScript(c)
		} else {
			r = d.finish(d.start(commandLine(c)...), c)
		}
	}
	if err != nil {
		r.Err, r.Message = err.(refusal).Kind, err.Error()
	}
	if c.Op == "get" && r.is("key_not_found") && strings.Contains(r.Message, "not found") {
		r.Err, r.Message = ok, ""
	}
	return r
}

// finish ends the input of a process, and returns its result.
func (d *cliDriver) finish(command *process, c call) result {
	_ = command.in.Close()
	var lines []string
	for command.lines.Scan() {
		lines = append(lines, command.lines.Text())
	}
	code := command.wait()
	r := d.parse(c, lines)
	if r.Err = exitKinds[code]; code != 0 {
		r.Err = cmp.Or(r.Err, fmt.Sprint("exit_code_", code))
	}
	return r
}

// parse converts the whole output of a call. It comes last, so that kvcli never waits for it.
func (d *cliDriver) parse(c call, lines []string) (r result) {
	defer d.p.discount(time.Now())
	for _, line := range lines {
		r.addLine(c, line)
	}
	return r
}

func (d *cliDriver) inScript(c call) result {
	script := d.busy[c.Session]
	if script == nil {
		if len(d.idle) == 0 {
			d.idle = append(d.idle, d.start("--keep-going"))
		}
		script, d.idle = d.idle[0], d.idle[1:]
	}
	if c.Session == 0 || c.Op == "end" {
		d.idle = append(d.idle, script)
	} else {
		d.busy[c.Session] = script
	}
	if c.GiveUp {
		defer d.p.freeze()()
	}
	// The output of the command "version" marks the end of the call's output.
	fmt.Fprintf(script.in, "%s\nversion\n", strings.Join(commandLine(c), " "))
	var lines []string
	for {
		if !script.lines.Scan() {
			return result{Err: "script_ended", Message: d.parse(c, lines).Message}
		}
		line := script.lines.Text()
		if strings.Contains(line, `"platform":`) {
			break
		}
		lines = append(lines, line)
	}
	r := d.parse(c, lines)
	switch failure, token := scriptError.FindStringSubmatch(r.Message), commitToken.FindStringSubmatch(r.Message); {
	case failure == nil || failure[1] != "":
	case c.Op == "end" && strings.Contains(r.Message, "no transaction is open"):
		return result{}
	case token != nil:
		r.Err, r.Token = "ambiguous", token[1]
	case scriptConflict.MatchString(r.Message):
		r.Err = "conflict"
	default:
		r.Err = refused
	}
	return r
}

func (d *cliDriver) watch(c call, yield func(row, error) bool) {
	command := d.start(commandLine(c)...)
	defer command.close()
	var r result
	for command.lines.Scan() {
		if r.addLine(c, command.lines.Text()); len(r.Rows) > 0 && !yield(r.Rows[0], nil) {
			return
		}
		r.Rows = nil
	}
	yield(row{}, refusal{d.finish(command, c).Err, r.Message})
}

// word writes bytes in one of kvcli's notations.
func (c call) word(b data) string {
	switch {
	case b != "" && c.spelled(1):
		return fmt.Sprintf("0x%x", string(b))
	case b != "" && c.spelled(2):
		return "b64:" + base64.StdEncoding.EncodeToString([]byte(b))
	}
	return strconv.Quote(string(b))
}

func commandLine(c call) (words []string) {
	add := func(given bool, more ...any) {
		for _, w := range more {
			if b, is := w.(data); is {
				w = c.word(b)
			}
			if given {
				words = append(words, fmt.Sprint(w))
			}
		}
	}
	lease := fmt.Sprintf("%x", c.Lease)
	if c.spelled(3) {
		lease = fmt.Sprintf("%+d", c.Lease)
	}
	switch c.Op {
	case "get":
		add(true, "get")
		for _, key := range c.Keys {
			add(true, key)
		}
	case "scan", "count", "list", "watch":
		add(true, c.Op)
		add(c.Prefix != "", c.Prefix)
	case "estimate_size":
		add(true, "du")
		add(c.Prefix != "", c.Prefix)
	case "delete_range", "delete_in_batches":
		add(true, "del")
		add(c.Prefix != "", "--prefix", c.Prefix)
		add(c.Prefix+c.Start+c.End == "", "--all")
	case "put", "add", "delete", "check", "append":
		add(c.Op == "append", "append", c.Key, c.Value)
		add(c.Op == "add", "add", c.Key, c.Delta)
		add(c.Op == "delete", "del", c.Key)
		add(c.Op == "check", "require", c.Key)
		add(c.Op == "put" && c.If == "", "put", c.Key, c.Value)
		add(c.Op == "put" && c.If != "", "cas", c.Key, c.Value)
		add(c.If == "between" && bound(c.Min) != nil, "--if-at-least", c.Min)
		add(c.If == "between" && bound(c.Max) != nil, "--if-at-most", c.Max)
		add(c.If != "" && c.If != "between", "--expect-"+c.If)
		add(c.If == "version", c.IfVersion)
		add(c.If == "value", c.IfValue)
		add(c.TTL != 0, "--ttl", c.duration())
		add(c.Lease != 0, "--lease", lease)
		add(c.Keep, "--keep-ttl")
		add(c.NoTTL, "--no-ttl")
	case "begin":
		add(true, "begin")
		add(c.Priority != 0, "--priority", c.Priority)
		return words
	case "create_keyspace":
		add(true, "keyspace", "create", c.Name)
		add(c.Buckets > 0, "--scheme", "hash", "--partitions", c.Buckets)
		add(c.Buckets == 0, "--split-at", c.Key)
	case "snapshot":
		return []string{"begin", "ro"}
	default:
		add(true, map[string][]any{
			"history": {"history", c.Key}, "ttl": {"ttl", c.Key}, "renew": {"renew", c.Key, c.duration()},
			"commit": {"commit"}, "retry": {"retry"}, "end": {"rollback"}, "outcome": {"outcome", c.Token},
			"grant": {"lease", "grant", c.duration()}, "revoke": {"lease", "revoke", lease}, "keyspaces": {"keyspace", "list"},
		}[c.Op]...)
	}
	ends := c.Op == "commit" || c.Op == "retry" || c.Op == "end"
	if add(c.Keyspace != "" && !ends, "--keyspace", c.Keyspace); c.Op == "watch" {
		add(true, "--prev", "--resolved")
		add(c.Token != "", "--from", c.Token)
		add(c.At != 0, "--from", c.At)
		add(c.Initial, "--initial")
		return words
	}
	add(c.Start != "", "--from", c.Start)
	add(c.End != "", "--to", c.End)
	add(c.At != 0, "--at", c.At)
	add(c.Limit != 0, "--limit", c.Limit)
	add(c.Reverse, "--reverse")
	add(c.KeysOnly, "--keys-only")
	add(c.ForUpdate, "--for-update")
	add(c.Peek, "--peek")
	add(c.Expiry, "--with-expiry")
	add(c.GiveUp, "--timeout", giveUpAfter)
	return words
}

func fieldText(field any) string {
	switch v := field.(type) {
	case nil:
		return ""
	case map[string]any:
		b, _ := base64.StdEncoding.DecodeString(fmt.Sprint(v["b64"]))
		return string(b)
	}
	return fmt.Sprint(field)
}

// addLine adds a line of kvcli's output to a result.
func (r *result) addLine(c call, line string) {
	var fields map[string]any
	decoder := json.NewDecoder(strings.NewReader(line))
	if decoder.UseNumber(); decoder.Decode(&fields) != nil {
		r.Message += line + "\n"
		return
	}
	text := func(name string) string { return fieldText(fields[name]) }
	appended, _ := fields["appended"].([]any)
	for _, a := range appended {
		r.Appended = append(r.Appended, data(fieldText(a.(map[string]any)["key"])))
	}
	// A field that is missing or malformed becomes 0, which the model then has to agree with.
	version, _ := strconv.ParseUint(text("version"), 10, 64)
	var expires int64
	if at, err := time.Parse(time.RFC3339, text("expires")); err == nil {
		expires = at.UnixMilli()
	}
	switch c.Op {
	case "get", "scan", "list", "history", "watch":
		r.Rows = append(r.Rows, row{
			Key: data(text("key")), Value: data(text("value")), Version: version, IsPrefix: text("prefix") == "true",
			Deleted: text("deleted") == "true" || text("kind") == "delete", HasPrev: fields["prev"] != nil, Prev: data(text("prev")), Token: text("resume"),
			Expires: expires, Expired: text("expired") == "true",
		})
	case "ttl":
		left, _ := time.ParseDuration(text("left_ms") + "ms")
		r.Number, r.Left = expires, left.Milliseconds()
	case "keyspaces":
		id, _ := strconv.ParseUint(text("id"), 10, 64)
		r.Rows = append(r.Rows, row{Key: data(text("name")), Value: data(text("scheme")), Version: id})
	case "estimate_size":
		r.Number, _ = strconv.ParseInt(text("keys"), 10, 64)
		r.Bytes, _ = strconv.ParseInt(text("bytes"), 10, 64)
	case "grant":
		r.Lease, _ = strconv.ParseInt(text("id"), 16, 64)
	default:
		r.Number, _ = strconv.ParseInt(text("value")+text("count"), 10, 64)
		r.Stamp, r.Committed = version, text("outcome") == "committed"
	}
}
