package cli

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
)

// commitOptions says how a transaction of each interface spells each field of a commit's step. Python's
// and kvcli's spellings list methods or commands, and then the options that each of them must have.
var commitOptions = map[string]struct {
	inGo          any
	python, kvcli string
}{
	"Write.keyspace":     {(*client.Tx).In, "keyspace: name", "put del add require: keyspace"},
	"Write.key":          {(*client.Tx).Check, "put delete add check: key", "put del add require:"},
	"Write.value":        {takesOptions[[]byte]((*client.Tx).Put), "put: value", "put:"},
	"Write.delete":       {(func(*client.Tx, []byte, ...client.WriteOption))((*client.Tx).Delete), "delete:", "del:"},
	"Write.add":          {takesOptions[int64]((*client.Tx).Add), "add: delta", "add:"},
	"Write.append":       {takesOptions[[]byte]((*client.Tx).Append), "append: prefix value", "append: keyspace"},
	"Write.delete_range": {(*client.Tx).DeleteRange, "delete_range: keys", "del: prefix from to all"},
	"Write.expect":       {client.If, "put delete add check: expect", "cas del add require:"},
	"Write.ttl":          {client.WithTTL, "put add append: ttl", "put cas add append: ttl"},
	"Write.lease":        {client.WithLease, "put add append: lease", "put cas add append: lease"},
	"Write.keep_ttl":     {client.KeepTTL, "put add: keep_ttl", "put cas add: keep-ttl"},
	"Write.no_ttl":       {client.NoTTL, "add: no_ttl", "put cas add: no-ttl"},
	"Expect.exists": {
		[]any{client.Exists, client.Absent},
		"put delete add check: if_exists", "cas del add require: expect-exists expect-absent",
	},
	"Expect.version":  {client.VersionIs, "put delete add check: if_version", "cas del add require: expect-version"},
	"Expect.value":    {client.ValueIs, "put delete add check: if_value", "cas del add require: expect-value"},
	"Expect.between":  {client.Between, "add check:", "add require:"},
	"Bounds.at_least": {client.AtLeast, "add check: if_at_least", "add require: if-at-least"},
	"Bounds.at_most":  {client.AtMost, "add check: if_at_most", "add require: if-at-most"},
}

// takesOptions makes the compiler check that a write of Go accepts all options.
type takesOptions[T any] func(*client.Tx, []byte, T, ...client.WriteOption)

// TestEveryInterfaceHasTheWholeCommit fails for a new field of api.proto until all clients have it.
// Package test/checkers/conformance checks that the options mean the same.
func TestEveryInterfaceHasTheWholeCommit(t *testing.T) {
	synchronous, asynchronous := pythonTransaction(t, "_transaction.py"), pythonTransaction(t, "aio/_client.py")
	commands := commandsOf(modeScript)
	for _, m := range []proto.Message{&apipb.Write{}, &apipb.Expect{}, &apipb.Bounds{}} {
		message := m.ProtoReflect().Descriptor()
		for i := range message.Fields().Len() {
			field := string(message.Name() + "." + message.Fields().Get(i).Name())
			o := commitOptions[field]
			if o.inGo == nil || o.python == "" || o.kvcli == "" {
				t.Errorf("add %s to Go, Python and kvcli, and list it in commitOptions", field)
			}
			eachSpelling(o.python, func(method, option string) {
				signature := regexp.MustCompile(`def ` + method + `\([^)]*\b` + option + `\b`)
				if !signature.MatchString(synchronous) || !regexp.MustCompile(`    (def )?`+method+`\b`).MatchString(asynchronous) {
					t.Errorf("%s: a Python client lacks Transaction.%s(%s)", field, method, option)
				}
			})
			eachSpelling(o.kvcli, func(command, flag string) {
				if cmd := commands[command]; cmd == nil || flag != "" && cmd.Flag(flag) == nil {
					t.Errorf("%s: kvcli lacks %s --%s", field, command, flag)
				}
			})
		}
	}
}

// eachSpelling calls do for each call with each of its options, and with none.
func eachSpelling(spelling string, do func(call, option string)) {
	calls, options, _ := strings.Cut(spelling, ":")
	for call := range strings.FieldsSeq(calls) {
		for _, option := range append(strings.Fields(options), "") {
			do(call, option)
		}
	}
}

// pythonTransaction returns the source of a file's class Transaction, so that the test needs no Python.
func pythonTransaction(t *testing.T, file string) string {
	text, err := os.ReadFile("../../clients/python/src/kvd/" + file)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`(?s)\nclass Transaction\b.*?\n\n\n`).FindString(string(text))
}
