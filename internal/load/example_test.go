package load_test

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/load"
)

func ExampleRun() {
	res, err := load.Run(context.Background(), load.NewMemory(), load.Options{
		Workload: "ycsb-a", Keys: 100, Workers: 2, Duration: 50 * time.Millisecond, Warmup: -1,
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(res.Verdict, res.Violations, len(res.Operations))
	// Output: OK 0 2
}

func ExampleRatio() {
	o := load.Options{Workload: "get", Keys: 100, Workers: 2, Duration: 50 * time.Millisecond, Warmup: -1}
	standings, err := load.Ratio(context.Background(), load.RatioOptions{Rounds: 2},
		load.Contender{Name: "A", Target: load.NewMemory(), Options: o},
		load.Contender{Name: "B", Target: load.NewMemory(), Options: o},
	)
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, s := range standings {
		fmt.Println(s.Name, s.Rounds, s.Metrics[0].Metric)
	}
	// Output:
	// A 2 ops/s
	// B 2 ops/s
}
