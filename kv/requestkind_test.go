package kv

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// checkCoverage fails for each pointer field of T that no sample sets, except the named ones.
func checkCoverage[T any](t *testing.T, samples []*T, except ...string) {
	t.Helper()
	for _, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		sets := func(q *T) bool { return q != nil && !reflect.ValueOf(q).Elem().FieldByIndex(f.Index).IsNil() }
		if f.Type.Kind() == reflect.Pointer && !slices.Contains(except, f.Name) && !slices.ContainsFunc(samples, sets) {
			t.Errorf("%v.%s has no row in this test: decide how each method treats it, then add one", reflect.TypeFor[T](), f.Name)
		}
	}
}

func TestEveryRequestHasKind(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Request]()) {
		if f.Type.Kind() != reflect.Pointer {
			continue
		}
		var q Request
		reflect.ValueOf(&q).Elem().FieldByIndex(f.Index).Set(reflect.New(f.Type.Elem()))
		want := strings.Replace(strings.ToLower(f.Name), "revisioned", "revised", 1)
		if got := q.Kind().String(); got != want {
			t.Errorf("the kind of Request.%s is %q, want %q", f.Name, got, want)
		}
	}
	if got := new(Request).Kind(); got != RequestNone {
		t.Errorf("the kind of an empty request is %v", got)
	}
}

// traits lists the predicates that hold for a request.
func traits(q *Request) string {
	var all []string
	for _, p := range []struct {
		name  string
		holds bool
	}{
		{"writes", q.Writes()},
		{"read-only", q.IsReadOnlyTransaction()},
		{"space", q.NeedsDiskSpace()},
		{"step", q.IsCommitStep()},
		{"between", q.AllowedBetweenPartitions()},
		{"watch", q.IsWatch()},
		{"poll", q.IsLongPoll()},
		{"id", q.UsesWriteID()},
	} {
		if p.holds {
			all = append(all, p.name)
		}
	}
	return strings.Join(all, " ")
}

type requestCase struct {
	request  Request
	traits   string
	bytes    int
	firstKey string
}

func requestCases() map[string]requestCase {
	k, v := Key("k"), []byte("value")
	writes := []Write{{Key: k, Value: v}}
	put := &Transaction{Then: []Operation{{Put: &RevisionPut{Key: k, Value: v}}}}
	nested := &Transaction{Else: []Operation{{Transaction: &Transaction{Then: []Operation{{Delete: &RevisionDelete{Keys: Keys{Key: k}}}}}}}}
	get := &Range{Keys: Keys{Key: k}}
	revisioned := func(r RevisionedRequest) Request { return Request{Revisioned: &r} }
	return map[string]requestCase{
		"empty":            {},
		"read":             {Request{Read: &Read{Keys: []Key{k}}}, "", 0, "k"},
		"scan":             {Request{Scan: &Scan{Span: Span{Start: k}}}, "", 0, "k"},
		"feed":             {Request{Scan: &Scan{Feed: &Feed{}}}, "watch", 0, ""},
		"waiting feed":     {Request{Scan: &Scan{Feed: &Feed{Wait: time.Second}}}, "watch poll", 0, ""},
		"put":              {Request{Commit: &Commit{Writes: writes}}, "writes space step", 6, "k"},
		"commit in parts":  {Request{Commit: &Commit{Writes: writes, Parts: []Part{{Writes: writes}}}}, "writes space step", 12, "k"},
		"validation":       {Request{Commit: &Commit{Reads: []ReadMark{{Key: k}}}}, "space step", 0, ""},
		"outcome":          {Request{Outcome: &OutcomeOf{Anchor: k}}, "between", 0, "k"},
		"prepare":          {Request{Prepare: &Prepare{Writes: writes}}, "space step between", 0, ""},
		"stage":            {Request{Stage: &Stage{}}, "step between", 0, ""},
		"resolve":          {Request{Resolve: &Resolve{}}, "step between", 0, ""},
		"range":            {revisioned(RevisionedRequest{Range: get}), "", 0, "k"},
		"transaction":      {revisioned(RevisionedRequest{Transaction: put}), "writes space", 6, "k"},
		"nested delete":    {revisioned(RevisionedRequest{Transaction: nested}), "writes space", 1, ""},
		"only ranges":      {revisioned(RevisionedRequest{Transaction: &Transaction{Then: []Operation{{Range: get}}}}), "writes read-only", 0, ""},
		"write with an ID": {revisioned(RevisionedRequest{Transaction: put, ID: WriteID{Seq: 1}}), "writes space id", 6, "k"},
		"receipt":          {revisioned(RevisionedRequest{Receipt: &ReceiptQuery{Write: &RevisionedRequest{Transaction: put}}}), "id", 6, ""},
		"compact":          {revisioned(RevisionedRequest{Compact: &Compact{}}), "writes space", 0, ""},
		"changes":          {revisioned(RevisionedRequest{Changes: &Changes{}}), "watch", 0, ""},
		"waiting changes":  {revisioned(RevisionedRequest{Changes: &Changes{Wait: time.Second}}), "watch poll", 0, ""},
		"grant":            {revisioned(RevisionedRequest{Lease: &LeaseRequest{Grant: &LeaseGrant{}}}), "writes space", 0, ""},
		"revoke":           {revisioned(RevisionedRequest{Lease: &LeaseRequest{Revoke: 1}}), "writes space", 0, ""},
		"renew":            {revisioned(RevisionedRequest{Lease: &LeaseRequest{Renew: []LeaseID{1}}}), "", 0, ""},
		"digest":           {revisioned(RevisionedRequest{Digest: &RevisionDigest{}}), "", 0, ""},
		"state":            {revisioned(RevisionedRequest{State: &StateQuery{}}), "", 0, ""},
		"import":           {revisioned(RevisionedRequest{Import: &Import{Changes: []Change{{KeyValue: KeyValue{Key: k, Value: v}}}}}), "writes space", 6, ""},
		"jump":             {revisioned(RevisionedRequest{Jump: &Jump{}}), "writes space", 0, ""},
	}
}

func TestEveryRequestDescribesItself(t *testing.T) {
	var requests []*Request
	var revisioned []*RevisionedRequest
	for name, c := range requestCases() {
		q := &c.request
		requests, revisioned = append(requests, q), append(revisioned, q.Revisioned)
		if got := traits(q); got != c.traits {
			t.Errorf("%s: traits %q, want %q", name, got, c.traits)
		}
		if q.WriteBytes() != c.bytes || string(q.FirstKey()) != c.firstKey {
			t.Errorf("%s: %d bytes and first key %q, want %d and %q", name, q.WriteBytes(), q.FirstKey(), c.bytes, c.firstKey)
		}
		if n := testing.AllocsPerRun(10, func() { _, _, _, _ = q.Kind(), q.Writes(), q.WriteBytes(), q.FirstKey() }); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
	checkCoverage(t, requests)
	checkCoverage(t, revisioned, "Scope")
}

type adminCase struct {
	request    AdminRequest
	partition  PartitionID
	idempotent bool
}

func adminCases() map[string]adminCase {
	return map[string]adminCase{
		"unknown":         {},
		"create keyspace": {AdminRequest{CreateKeyspace: &CreateKeyspace{}}, 0, true},
		"drop keyspace":   {AdminRequest{DropKeyspace: &DropKeyspace{}}, 0, true},
		"set keyspace":    {AdminRequest{SetKeyspace: &SetKeyspace{}}, 0, true},
		"topology":        {AdminRequest{Topology: &TopologyQuery{}}, 0, true},
		"join":            {AdminRequest{Join: &JoinCluster{}}, 0, true},
		"status":          {AdminRequest{Status: &StatusQuery{}}, 0, true},
		"node status":     {AdminRequest{NodeStatus: &NodeQuery{}}, 0, true},
		"move to a node":  {AdminRequest{MoveLeader: &MoveLeader{Partition: 7, To: 2}}, 7, true},
		"move anywhere":   {AdminRequest{MoveLeader: &MoveLeader{Partition: 7}}, 7, false},
		"check":           {AdminRequest{Check: &CheckQuery{Partition: 7}}, 7, true},
		"change replicas": {AdminRequest{ChangeReplicas: &ChangeReplicas{Partition: 7}}, 7, false},
		"transactions":    {AdminRequest{Transactions: &TransactionsQuery{Partition: 7}}, 7, true},
		"lost writes":     {AdminRequest{Transactions: &TransactionsQuery{Partition: SystemPartition, Lost: true}}, 0, true},
		"hold":            {AdminRequest{Hold: &Hold{}}, 0, true},
		"split":           {AdminRequest{Split: &Split{}}, 0, true},
		"backup":          {AdminRequest{Status: &StatusQuery{Backup: &BackupReport{}}}, 0, true},
		"lifetime":        {AdminRequest{NodeStatus: &NodeQuery{Lifetime: &LifetimeQuery{}}}, 0, true},
		"members":         {AdminRequest{Status: &StatusQuery{Members: &MembersQuery{}}}, 0, true},
		"change member":   {AdminRequest{SetDuty: &SetDuty{Member: &MemberChange{}}}, 0, false},
		"set duty":        {AdminRequest{SetDuty: &SetDuty{}}, 0, true},
		"events":          {AdminRequest{Events: &EventsQuery{}}, 0, true},
		"policy":          {AdminRequest{Policy: &PolicyRequest{Known: 1, Enforce: 2}}, 0, true},
		"change user":     {AdminRequest{Policy: &PolicyRequest{User: &UserChange{}}}, 0, false},
		"set quota":       {AdminRequest{Policy: &PolicyRequest{Quota: &SetQuota{}}}, 0, false},
		"restrict":        {AdminRequest{Policy: &PolicyRequest{Restrict: &RestrictionChange{}}}, 0, false},
		"etcd auth":       {AdminRequest{Policy: &PolicyRequest{EtcdAuth: &EtcdAuthChange{}}}, 0, false},
		"set compaction":  {AdminRequest{Policy: &PolicyRequest{Compaction: &SetAutoCompaction{}}}, 0, false},
	}
}

func TestEveryAdminRequestHasRouteAndRetryRule(t *testing.T) {
	var requests []*AdminRequest
	var policies []*PolicyRequest
	for name, c := range adminCases() {
		q := &c.request
		requests, policies = append(requests, q), append(policies, q.Policy)
		if q.Partition() != c.partition || q.Idempotent() != c.idempotent {
			t.Errorf("%s: partition %d, idempotent %t; want %d, %t", name, q.Partition(), q.Idempotent(), c.partition, c.idempotent)
		}
	}
	checkCoverage(t, requests)
	checkCoverage(t, policies)
}
