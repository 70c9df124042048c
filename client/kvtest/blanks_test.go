package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/client/tuple"
	"github.com/kvd-db/kvd/kv"
)

// ordinaryBlanks lists the arguments whose zero value is accepted, by the reason. An argument is named
// by its method and its position, which does not count the context, or by the function of its option.
var ordinaryBlanks = map[string]string{
	"stored data may be empty":            "Put.2 Append.2 CompareAndSet.3 Membership.Update.1",
	"0 is a number like any other":        "Add.2 AddIf.3 WithPriority",
	"a wider read changes nothing":        "Scan.1 Count.1 EstimateSize.1 Watch.1 List.1 Topology.1 Placement.1 Events.1 LostWrites.1",
	"no keys have no values":              "Client.GetMany.1",
	"the first page follows nothing":      "StartAfter",
	"a read then sees the newest state":   "WithBound WithSnapshotBound",
	"0 means no limit":                    "Limit WithMaxAttempts SetQuota.2",
	"0 selects the default":               "WithRetention SetRetention.2 WithReplicas RenewEvery.1",
	"it only observes":                    "WithLogger WithHooks WithTag WithTrace OnWait DeleteInBatches.2",
	"it affects only speed":               "WithLocality WithProtection GetManyForUpdate.1",
	"it is the setting that turns it off": "SetEtcdAuth.2 SetAutoCompaction.2",
	"the first call on the handle fails":  "In.1 Group.1 Pinned.1",
	"it fails or has no effect":           "CheckTime.1 CheckTime.2 Outcome.1 DismissLostWrites.1",
	"the call fails at its deadline":      "ChangeReplicas.1 Check.1 MoveLeader.1 Transactions.1",
	"0 is the active duty":                "SetDuty.2",
	"a change may only add, or remove":    "ChangeReplicas.2 ChangeReplicas.3",
}

func isOrdinary(name string) bool {
	for _, names := range ordinaryBlanks {
		if slices.ContainsFunc(strings.Fields(names), func(n string) bool { return strings.HasSuffix("."+name, "."+n) }) {
			return true
		}
	}
	return false
}

// failureOf returns the error among the results of a call, or the first one that its iterator yields.
func failureOf(results []reflect.Value) error {
	for _, r := range results {
		if err, ok := r.Interface().(error); ok {
			return err
		}
		if r.Type().CanSeq2() && r.Kind() == reflect.Func {
			for _, second := range r.Seq2() {
				err, _ := second.Interface().(error)
				return err
			}
		}
	}
	return nil
}

// blankCalls yields, for each argument of a method that must not be blank, the arguments with that one
// blank and the others valid. Callbacks are left alone, because a nil one panics.
func blankCalls(name string, method reflect.Type, valid []any, yield func(string, []reflect.Value)) {
	var args []reflect.Value
	for in := range method.Ins() {
		i := slices.IndexFunc(valid, func(v any) bool { return reflect.TypeOf(v).AssignableTo(in) })
		switch {
		case i >= 0:
			args = append(args, reflect.ValueOf(valid[i]))
		case reflect.Zero(in).CanInt() || reflect.Zero(in).CanUint():
			args = append(args, reflect.ValueOf(1).Convert(in))
		default:
			args = append(args, reflect.Zero(in))
		}
	}
	if method.IsVariadic() {
		args = args[:len(args)-1]
	}
	position := 0
	for i := range args {
		in := method.In(i)
		if in == reflect.TypeFor[context.Context]() {
			continue
		}
		position++
		if what := fmt.Sprint(name, ".", position); !isOrdinary(what) && in.Kind() != reflect.Func {
			yield(what, slices.Concat(args[:i], []reflect.Value{reflect.Zero(in)}, args[i+1:]))
		}
	}
}

func wantRefusal(t *testing.T, what string, err error) {
	t.Helper()
	if kind := kv.KindOf(err); !slices.Contains([]kv.Kind{kv.Invalid, kv.Limit, kv.NotFound, kv.NoLease}, kind) {
		t.Errorf("%s is blank: got %v", what, err)
	}
}

func TestEveryBlankArgumentIsRefused(t *testing.T) {
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	putKeys(t, c, "k")
	succeed(t, c.Admin().AddUser(ctx, client.KeyspaceDefault))
	group := c.Group("g")
	member, err := group.Join(ctx, client.Member{Name: "m"}, time.Hour)
	succeed(t, err)
	lock, err := c.Group("l").Lock(ctx, time.Hour)
	succeed(t, err)
	snapshot, err := c.Snapshot(ctx)
	succeed(t, err)
	defer snapshot.Close()
	valid := []any{
		ctx, []byte("k"), client.KeyspaceDefault, time.Hour, client.AtLeast(0), client.All(), member, lock,
		client.Member{Name: "other"},
		client.ByRange(),
		client.Grant{Verb: client.VerbAdmin},
	}
	for _, handle := range []any{c, c.Admin(), snapshot, group, member, lock, lock.Lease()} {
		for m, call := range reflect.ValueOf(handle).Methods() {
			name := reflect.TypeOf(handle).Elem().Name() + "." + m.Name
			blankCalls(name, call.Type(), valid, func(what string, args []reflect.Value) {
				wantRefusal(t, what, failureOf(call.Call(args)))
			})
		}
	}
	for m, call := range reflect.ValueOf(&client.Tx{}).Methods() {
		blankCalls("Tx."+m.Name, call.Type(), valid, func(what string, args []reflect.Value) {
			wantRefusal(t, what, errorOf(c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
				return failureOf(reflect.ValueOf(tx).Method(m.Index).Call(args))
			})))
		})
	}
	blank := []byte("")
	for _, r := range []client.Range{
		client.Prefix(nil), client.Key(nil), tuple.FromBytes(nil).Range(), {Start: blank, End: []byte("z")}, {Start: []byte("a"), End: blank},
	} {
		wantRefusal(t, "a bound", errorOf(c.DeleteInBatches(ctx, r, nil)))
		wantRefusal(t, "a bound", errorOf(c.Update(ctx, func(_ context.Context, tx *client.Tx) error { tx.DeleteRange(r); return nil })))
	}
	wantRefusal(t, "a prefix", c.Admin().Grant(ctx, client.KeyspaceDefault, client.Grant{Verb: client.VerbRead, Keyspace: client.KeyspaceDefault, Prefix: blank}))
	if p, err := c.Get(ctx, []byte("k")); string(p.Value) != "1" {
		t.Errorf("the key holds %q, %v", p.Value, err)
	}
	putKeys(t, c, "\x00", "\xff")
	if n, err := c.DeleteInBatches(ctx, client.All(), nil); n != 3 || err != nil {
		t.Errorf("All has deleted %d keys, %v", n, err)
	}
}

// optionsWithArguments returns the names of the client's functions that make an option from arguments.
func optionsWithArguments(t *testing.T) (names []string) {
	paths, err := filepath.Glob("../*.go")
	succeed(t, err)
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		succeed(t, err)
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if ok && f.Recv == nil && f.Name.IsExported() && f.Type.Params.NumFields() > 0 && f.Type.Results.NumFields() == 1 &&
				strings.HasSuffix(fmt.Sprint(f.Type.Results.List[0].Type), "Option") {
				names = append(names, f.Name.Name)
			}
		}
	}
	return names
}

func TestEveryBlankOptionIsRefused(t *testing.T) {
	nodes, ctx := kvtest.NewServer(t), t.Context()
	c := nodes.Client()
	open := func(o client.Option) error { return errorOf(client.Open(ctx, nodes.Target(), o)) }
	put := func(o client.WriteOption) error { return errorOf(c.Put(ctx, []byte("k"), nil, o)) }
	watch := func(o client.WatchOption) error { return errorOf(firstToken(t, c, client.All(), o)) }
	failures := map[string]error{
		"WithCerts":     open(client.WithCerts("")),
		"WithTLS":       open(client.WithTLS(nil)),
		"WithToken":     open(client.WithToken("", "")),
		"WithTokenFile": open(client.WithTokenFile("", "")),
		"WithClusterID": open(client.WithClusterID(0)),
		"If":            put(client.If(client.Expect{})),
		"WithTTL":       put(client.WithTTL(0)),
		"WithLease":     put(client.WithLease(nil)),
		"ResumeFrom":    watch(client.ResumeFrom(nil)),
		"FromTimestamp": watch(client.FromTimestamp(0)),

		"WithEtcdRootPassword": open(client.WithEtcdRootPassword("")),
	}
	for _, name := range optionsWithArguments(t) {
		if !isOrdinary(name) && !errors.Is(failures[name], client.ErrInvalid) {
			t.Errorf("%s with a blank: got %v", name, failures[name])
		}
	}
}
