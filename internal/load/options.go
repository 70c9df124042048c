package load

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/kvd-db/kvd/internal/load/orders"
	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// Options configures a run. A zero field selects its default.
type Options struct {
	Workload   string        // one of Workloads; default put
	Keys       int           // records to load; default 100,000. For list-append, active lists; default 16
	ValueBytes int           // length of each value; default 100
	Workers    int           // maximum operations in flight; default 64
	Duration   time.Duration // length of the measurement; default 30 s
	Warmup     time.Duration // negative for none; default a tenth of Duration, at most 10 s
	Rate       float64       // operations per second in an open loop; 0 selects a closed loop
	Poisson    bool          // use Poisson arrivals instead of even spacing in an open loop
	Seed       uint64        // seeds the choice of operations; default 1
	OpTimeout  time.Duration // timeout of one operation including retries; default 10 s
	SkipLoad   bool          // the records are already loaded
	Ordered    bool          // YCSB keys sort by record number, so that scans have an end key
	Mix        *ycsb.Mix     // the mix for WorkloadCustom
	// Operations, if not 0, ends the measurement after this many operations. Warmup then defaults to
	// none, and Duration to one hour.
	Operations int
	Bank       BankOptions
	Tx         TxOptions
	Orders     OrderOptions
	Observe    Observe

	// noWarmup records that WithDefaults has replaced a negative Warmup with 0. A second call would
	// otherwise take that 0 for a request for the default.
	noWarmup bool
	// loadWorkers, if not 0, replaces the default concurrency of the load phase.
	loadWorkers int
}

// BankOptions configures the bank workload.
type BankOptions struct {
	Accounts int // default 100
	// StaleBy is the staleness of every second audit. The default is 1 s, and a negative value
	// disables stale audits.
	StaleBy time.Duration
	// AuditEvery is the least time between the starts of two audits. Without it, a target that reads
	// faster does more audits, which then take more time from its transfers.
	AuditEvery time.Duration
	// Unread makes each transfer a single call of a Transferer, without reading the accounts.
	Unread bool
}

// OrderOptions configures the order-entry workload.
type OrderOptions struct {
	Warehouses int     // default 1
	Scale      float64 // fraction of TPC-C's 100,000 items and 3,000 customers per district; default 1
}

// TxOptions configures the tx workload. Keys and Reads also apply to list-append.
type TxOptions struct {
	// Keys is the number of keys per transaction, 2 by default. For list-append, it is the maximum
	// number of operations per transaction, 4 by default.
	Keys int
	// Reads is the fraction of keys that are only read, 0 by default. The other keys are read and
	// written. A read-only transaction runs as a snapshot. For list-append, Reads is the fraction of
	// operations that read without appending, 0.5 by default.
	Reads float64
	// Cross is the fraction of transactions whose keys are spread evenly over the partitions, 0 by
	// default. Each other transaction stays within one partition. CrossAny ignores partitions. A
	// target that does not implement Partitioner counts as one partition.
	Cross float64
	// Hot controls contention. A number n chooses uniformly among the first n records, "zipf" uses a
	// Zipf distribution over all records, and "" chooses uniformly among all records.
	Hot string
}

// CrossAny is the value of TxOptions.Cross that chooses keys regardless of partition.
const CrossAny = -1

// HotZipf is the value of TxOptions.Hot that selects a Zipf distribution.
const HotZipf = "zipf"

// Observe configures the progress reports and resource accounting of a run.
type Observe struct {
	Progress func(Progress)      // called once per second, if not nil
	Loading  func(records int64) // called once per second of the load phase, if not nil
	PIDs     []int               // server processes whose CPU time is counted, including children
	Carriers []int               // hubs of package lab, counted neither as servers nor as others
	Device   string              // block device to measure (vda), or a directory on it; optional
	Command  []string            // command line to record in the result
}

// Limits of the options.
const (
	WorkersMax   = 100_000
	RateMax      = 10_000_000
	KeysMax      = 1_000_000_000
	OpTimeoutMax = 5 * time.Minute
	AccountsMax  = 10_000
	TxKeysMax    = 1_000
	// TxRecordsMax bounds the records of tx: the partition of each is held in memory.
	TxRecordsMax = 10_000_000
)

// WithDefaults returns o with its zero fields set to their defaults. It is idempotent.
func (o Options) WithDefaults() Options {
	set := func(field *int, value int) {
		if *field == 0 {
			*field = value
		}
	}
	if o.Workload == workloadLists {
		set(&o.Keys, 16)
		set(&o.Tx.Keys, 4)
		if o.Tx.Reads == 0 {
			o.Tx.Reads = 0.5
		}
	}
	set(&o.Keys, 100_000)
	set(&o.Bank.Accounts, 100)
	set(&o.Tx.Keys, 2)
	set(&o.Orders.Warehouses, 1)
	o.Orders.Scale = cmp.Or(o.Orders.Scale, 1)
	set(&o.ValueBytes, 100)
	set(&o.Workers, 64)
	if o.Workload == "" {
		o.Workload = "put"
	}
	if o.Operations > 0 {
		o.Duration = cmp.Or(o.Duration, time.Hour)
		o.Warmup = cmp.Or(o.Warmup, -1)
	}
	if o.Duration == 0 {
		o.Duration = 30 * time.Second
	}
	switch {
	case o.Warmup == 0 && !o.noWarmup:
		o.Warmup = min(o.Duration/10, 10*time.Second)
	case o.Warmup < 0:
		o.Warmup = 0
		o.noWarmup = true
	}
	if o.Seed == 0 {
		o.Seed = 1
	}
	if o.Bank.StaleBy == 0 {
		o.Bank.StaleBy = time.Second
	}
	if o.OpTimeout == 0 {
		o.OpTimeout = 10 * time.Second
	}
	return o
}

// Validate checks options to which WithDefaults has been applied.
func (o Options) Validate() error {
	if err := o.checkWorkload(); err != nil {
		return err
	}
	for _, c := range []struct {
		name       string
		got        int64
		low, high  int64
		unitOfText string
	}{
		{"keys", int64(o.Keys), 1, KeysMax, ""},
		{
			"value-bytes", int64(o.ValueBytes), ValueBytesMin, kv.ValueBytesMax,
			" (each value includes a header for validation)",
		},
		{"operations", int64(o.Operations), 0, math.MaxInt64, ""},
		{"workers", int64(o.Workers), 1, WorkersMax, ""},
		{"duration in ms", o.Duration.Milliseconds(), 1, (30 * 24 * time.Hour).Milliseconds(), ""},
		{"op-timeout in ms", o.OpTimeout.Milliseconds(), 1, OpTimeoutMax.Milliseconds(), ""},
		{"accounts", int64(o.Bank.Accounts), 2, AccountsMax, " (a transfer needs two accounts)"},
		{"tx-keys", int64(o.Tx.Keys), 1, TxKeysMax, ""},
		{"warehouses", int64(o.Orders.Warehouses), 1, orders.WarehousesMax, ""},
	} {
		if c.got < c.low || c.got > c.high {
			return kv.Errorf(kv.Invalid, "%s is %d, but must be between %d and %d%s",
				c.name, c.got, c.low, c.high, c.unitOfText)
		}
	}
	if !(o.Rate >= 0 && o.Rate <= RateMax) {
		return kv.Errorf(kv.Invalid, "rate is %v operations per second, but must be between 0 and %d", o.Rate, RateMax)
	}
	if s := o.Orders.Scale; !(s > 0 && s <= 1) {
		return kv.Errorf(kv.Invalid, "scale is %v, but must be more than 0 and at most 1", s)
	}
	return o.Tx.validate(o)
}

func (x TxOptions) validate(o Options) error {
	if !(x.Reads >= 0 && x.Reads <= 1) {
		return kv.Errorf(kv.Invalid, "tx-reads is %v, but must be a fraction between 0 and 1", x.Reads)
	}
	if x.Cross != CrossAny && !(x.Cross >= 0 && x.Cross <= 1) {
		return kv.Errorf(kv.Invalid, "tx-cross is %v, but must be a fraction between 0 and 1, or %d to pick keys regardless of partition", x.Cross, CrossAny)
	}
	if _, _, err := x.hot(o.Keys); err != nil {
		return err
	}
	if o.Workload != workloadTx {
		return nil
	}
	switch n, _, _ := x.hot(o.Keys); {
	case n > TxRecordsMax:
		return kv.Errorf(kv.Invalid, "the tx workload would use %d records, but it keeps them in a table that is limited to %d", n, TxRecordsMax)
	case x.Keys == 1 && x.Cross > 0:
		return kv.Errorf(kv.Invalid, "a transaction of one key cannot cross partitions: raise tx-keys, or set tx-cross to 0")
	case n < x.Keys:
		return kv.Errorf(kv.Invalid, "transactions of %d keys need at least as many records, but there are only %d", x.Keys, n)
	}
	return nil
}

// hot returns the number of records in use, and whether they are chosen by a Zipf distribution.
func (x TxOptions) hot(keys int) (records int, zipf bool, err error) {
	switch x.Hot {
	case "":
		return keys, false, nil
	case HotZipf:
		return keys, true, nil
	}
	n, err := strconv.Atoi(x.Hot)
	if err != nil || n < 1 {
		return 0, false, kv.Errorf(kv.Invalid, "tx-hot is %q, but must be a number of records, or %s for a zipfian distribution over all records", x.Hot, HotZipf)
	}
	return min(n, keys), false, nil
}

// Mode describes whether the run uses a closed or an open loop.
func (o Options) Mode() string {
	switch {
	case o.Rate == 0:
		return "closed"
	case o.Poisson:
		return "open (poisson)"
	}
	return "open (constant)"
}

// title describes the run in one line.
func (o Options) title() string {
	s := fmt.Sprintf("%s, %d workers, %s, %s loop", o.Workload, o.Workers, o.subject(o.plannedSizes()), o.Mode())
	if o.Rate > 0 {
		s += fmt.Sprintf(" at %g op/s", o.Rate)
	}
	return s
}

func (o Options) plannedSizes() (s Sizes) {
	s.add(o.ValueBytes)
	return s
}

// subject describes the data and parameters of the workload, whose records have the given sizes.
func (o Options) subject(values Sizes) string {
	x := o.Tx
	switch o.Workload {
	case workloadBank:
		return fmt.Sprintf("%d accounts", o.Bank.Accounts)
	case workloadOrders:
		return fmt.Sprintf("%v (modeled on TPC-C, not an audited result)", orders.Size(o.Orders))
	case workloadLists:
		return fmt.Sprintf("%d lists, 1..%d operations per transaction, %g of them reads", o.Keys, x.Keys, x.Reads)
	}
	s := fmt.Sprintf("%d keys, %v", o.Keys, values)
	if o.Mix != nil {
		return s + ", " + o.Mix.String()
	}
	if o.Workload != workloadTx {
		return s
	}
	s += fmt.Sprintf(", %d keys per transaction, %g of them only read", x.Keys, x.Reads)
	if x.Cross == CrossAny {
		s += ", random partitions"
	} else {
		s += fmt.Sprintf(", %g across partitions", x.Cross)
	}
	if x.Hot != "" {
		s += ", hot: " + x.Hot
	}
	return s
}
