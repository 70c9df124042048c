package ycsb

import (
	"math"
	"testing"
)

func TestOwnMixes(t *testing.T) {
	const records, draws = 100, 10_000
	for request, want := range map[Distribution]float64{Hotspot: 0.9, Sequential: 0.1} {
		m := Mix{Request: request, HotRecords: 0.1, HotRequests: 0.9, ScanMin: 5, ScanMax: 104, ScanZipfian: true}
		if err := m.ParseWeights("read=25%, scan=75"); err != nil || m.Shares[Scan] != 0.75 {
			t.Fatal(m.Shares, err)
		}
		source, err := NewSource(m, NewRecords(records), 0, 1)
		if err != nil {
			t.Fatal(err)
		}
		s, hot, lengths := source.Stream(0), 0.0, map[int]int{}
		for i := range uint64(draws) {
			op := s.Next()
			if lengths[op.Length]++; op.Record < records/10 {
				hot++
			}
			if request == Sequential && op.Record != i%records {
				t.Fatalf("draw %d is record %d", i, op.Record)
			}
		}
		if math.Abs(hot/draws-want) > 0.02 || lengths[5] < 10*lengths[104] || lengths[4]+lengths[105] > 0 {
			t.Errorf("%s: %v draws of the first tenth; lengths %v", request, hot, lengths)
		}
	}
}

func TestScanLengthLimit(t *testing.T) {
	for _, length := range []int{ScanLengthMax, ScanLengthMax + 1} {
		m := Mix{Shares: [KindCount]float64{Scan: 1}, Request: Uniform, ScanMin: 1, ScanMax: length}
		if err := m.Validate(); (err == nil) != (length == ScanLengthMax) {
			t.Errorf("scans of %d records: %v", length, err)
		}
	}
}
