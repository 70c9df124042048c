package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

const someWorkload = "# of our shop\r\nworkload=site.ycsb.workloads.CoreWorkload\r\nrecordcount = 200\r\noperationcount: 3000\r\nfieldcount=2\r\n" +
	"readproportion=3\r\nupdateproportion=0\r\nscanproportion=1\r\nmaxscanlength=7\r\nscanlengthdistribution=zipfian\r\nrequestdistribution=hotspot\r\ntable=t\r\n"

func TestWorkloadFile(t *testing.T) {
	o, unused, err := ReadWorkload(strings.NewReader(someWorkload))
	if err != nil || !slices.Equal(unused, []string{"table"}) || o.Keys != 200 || o.ValueBytes != 200 {
		t.Fatalf("%+v, %q, %v", o, unused, err)
	}
	synctest.Test(t, func(t *testing.T) {
		r := mustRun(t, newTestTarget(time.Millisecond), o)
		if r.Total.Ops != 3000 || !near(float64(r.Operations[0].Ops), 2250, 100) || r.Total.ElapsedS > 1 || r.Total.LongestGapMS > 10 || r.Verdict != VerdictOK {
			t.Errorf("%s, %d of kind %s, %+v", r.Verdict, r.Operations[0].Ops, r.Operations[0].Kind, r.Total)
		}
	})
	if _, _, err := ReadWorkload(strings.NewReader("workload=core\nrecordcount=1000\n")); err != nil {
		t.Errorf("go-ycsb's name of the workload: %v", err)
	}
	for text, want := range map[string]string{
		"readproportion=0,5": "readproportion", "recordcount=1e3": "recordcount", "\n{}": "line 2", "": "not a workload file",
		"workload=x.TimeSeriesWorkload": "only CoreWorkload", "requestdistribution=normal": "uniform or", "fieldlengthdistribution=zipfian": "constant",
		strings.Repeat("#", workloadFileBytesMax+1): "larger than",
	} {
		if _, _, err := ReadWorkload(strings.NewReader(text)); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v, want %q", text, err, want)
		}
	}
}

// FuzzWorkloadFile checks that any accepted workload file generates operations within its bounds.
func FuzzWorkloadFile(f *testing.F) {
	f.Add(someWorkload)
	f.Add("readproportion=inf")
	f.Fuzz(func(t *testing.T, text string) {
		o, _, err := ReadWorkload(strings.NewReader(text))
		if err != nil || o.WithDefaults().Validate() != nil {
			return
		}
		s, err := ycsb.NewSource(*o.Mix, ycsb.NewRecords(3), 0, 1)
		if err != nil {
			t.Fatal(err)
		}
		if op := s.Stream(0).Next(); op.Record > 3 || op.Length > o.Mix.ScanMax {
			t.Fatalf("%+v", op)
		}
	})
}

// TestInterruptedRunEndsThere checks that the time remaining after an interruption counts neither
// as a gap nor as a backlog.
func TestInterruptedRunEndsThere(t *testing.T) {
	for _, rate := range []float64{0, 500} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			time.AfterFunc(3*time.Second, interrupt)
			r, err := Run(ctx, newTestTarget(time.Millisecond), Options{Workload: "get", Keys: 10, Workers: 2, Rate: rate, Duration: time.Minute, Warmup: -1})
			if !errors.Is(err, context.Canceled) || r.Total.LongestGapMS > 5 || r.Verdict != VerdictOK || !near(r.Total.ElapsedS, 3, 0.1) {
				t.Errorf("rate %v: %v, %s %q, %+v", rate, err, r.Verdict, r.Warnings, r.Total)
			}
		})
	}
}

func TestMoreKeysThanWereLoaded(t *testing.T) {
	s := newTestTarget(0)
	s.load(t, Options{Workload: "get", Keys: 10})
	for _, workload := range []string{"get", "scan", "ycsb-a", "tx"} {
		if _, err := Run(t.Context(), s, Options{Workload: workload, Keys: 11, SkipLoad: true}); kv.KindOf(err) != kv.Invalid || !strings.Contains(err.Error(), "--keys") {
			t.Errorf("%s: %v", workload, err)
		}
	}
}
