package load

import (
	"encoding/json"
	"fmt"
	"os"
)

// WriteFile writes the result as JSON.
func (res *Result) WriteFile(path string) error { return writeJSON(path, res) }

func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}

// ReadFile reads a result that WriteFile wrote.
func ReadFile(path string) (*Result, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	res := &Result{}
	if err := json.Unmarshal(b, res); err != nil {
		return nil, fmt.Errorf("%s is not a benchmark result: %w", path, err)
	}
	if res.Verdict == "" || res.Settings.Workload == "" {
		return nil, fmt.Errorf("%s is not a benchmark result: it has no workload and no verdict", path)
	}
	if res.Format == 0 {
		res.correct()
	}
	return res, nil
}

// correct repairs a result of 0.6.0 or before, which copied its settings from the options and had
// no verdict FAILED.
func (res *Result) correct() {
	switch s := &res.Settings; s.Workload {
	case workloadBank, workloadOrders:
		s.Keys = 0
		s.ValueBytes = 0
	case workloadLists:
		s.ValueBytes = 0
	case "put", "get", "scan", workloadTx:
		s.Ordered = true
	}
	if s := &res.Settings; !s.Loaded && s.ValueBytes > 0 {
		res.warn("the size of its values was not measured: %d bytes is what its options said", s.ValueBytes)
	}
	if res.Failure() != "" && res.Verdict != VerdictInvalid {
		res.Verdict = VerdictFailed
	}
	if res.Total.Ops == 0 {
		res.Resources = nil // they were divided by 1
	}
}
