package ycsb

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Kind is the kind of one operation.
type Kind uint8

// The operation kinds, in the order in which a Stream samples their shares.
const (
	Read Kind = iota
	Update
	Insert
	Scan
	ReadModifyWrite
	KindCount = iota
)

var kindNames = [KindCount]string{"read", "update", "insert", "scan", "read_modify_write"}

func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Distribution determines how operations other than inserts choose a record.
type Distribution string

// The distributions.
const (
	Uniform        Distribution = "uniform" // over the records that were loaded
	ZipfianScatter Distribution = "zipfian" // scrambled Zipfian, as in the core workloads
	ZipfianPlain   Distribution = "zipf"    // Zipfian over the records: record 0 is the hottest
	Latest         Distribution = "latest"  // Zipfian counted back from the newest record
	// Mix.HotRequests of the requests go to the first Mix.HotRecords of the records.
	Hotspot    Distribution = "hotspot"
	Sequential Distribution = "sequential" // the loaded records in order, wrapping around
)

// Distributions returns the names of all distributions.
func Distributions() []string {
	return []string{
		string(Uniform), string(ZipfianScatter), string(ZipfianPlain),
		string(Latest), string(Hotspot), string(Sequential),
	}
}

// YCSB's defaults for the Hotspot distribution.
const HotRecordsDefault, HotRequestsDefault = 0.2, 0.8

// ScanLengthMax bounds the length of a scan, because its whole result is held in memory.
const ScanLengthMax = 1_000_000

// Mix defines a workload by the share of each operation kind and the distribution of records.
type Mix struct {
	Name    string
	Shares  [KindCount]float64 // invariant: they add up to 1
	Request Distribution
	ScanMin int // length of a scan in records, uniform in ScanMin..ScanMax
	ScanMax int
	Order   Order

	ScanZipfian             bool    // short scans are more frequent than long ones
	HotRecords, HotRequests float64 // shares, for Hotspot
}

// SetWeights sets Shares to the weights, normalized so that they add up to 1.
func (m *Mix) SetWeights(weights [KindCount]float64) {
	sum := 0.0
	for _, w := range weights {
		sum += w
	}
	for k, w := range weights {
		m.Shares[k] = w / cmp.Or(sum, 1)
	}
}

// ParseWeights parses text such as "read=80,update=20" and calls SetWeights.
func (m *Mix) ParseWeights(text string) error {
	var weights [KindCount]float64
	for part := range strings.SplitSeq(text, ",") {
		name, number, _ := strings.Cut(strings.TrimSpace(part), "=")
		w, err := strconv.ParseFloat(strings.TrimSuffix(number, "%"), 64)
		k := slices.Index(kindNames[:], name)
		if k < 0 || err != nil || w < 0 {
			return fmt.Errorf("%q is not KIND=WEIGHT: KIND must be one of %s, and WEIGHT must be 0 or more", part, strings.Join(kindNames[:], " "))
		}
		weights[k] += w
	}
	m.SetWeights(weights)
	return nil
}

// String describes the shares, the distribution and the scan lengths.
func (m *Mix) String() string {
	var parts []string
	for k, share := range m.Shares {
		if share > 0 {
			parts = append(parts, fmt.Sprintf("%s=%.3g", Kind(k), share))
		}
	}
	s := strings.Join(parts, ",") + " " + string(m.Request)
	if m.Request == Hotspot {
		s += fmt.Sprintf(" (%g of the requests on %g of the records)", m.HotRequests, m.HotRecords)
	}
	if m.Shares[Scan] > 0 {
		s += fmt.Sprintf(", scans of %d-%d", m.ScanMin, m.ScanMax)
		if m.ScanZipfian {
			s += " (zipfian)"
		}
	}
	return s
}

// Core returns the YCSB core workload for a letter from a to f.
func Core(letter string) (Mix, error) {
	m := Mix{Name: "ycsb-" + strings.ToLower(letter), Request: ZipfianScatter, ScanMin: 1, ScanMax: 100}
	switch strings.ToLower(letter) {
	case "a":
		m.Shares[Read] = 0.5
		m.Shares[Update] = 0.5
	case "b":
		m.Shares[Read] = 0.95
		m.Shares[Update] = 0.05
	case "c":
		m.Shares[Read] = 1
	case "d":
		m.Shares[Read] = 0.95
		m.Shares[Insert] = 0.05
		m.Request = Latest
	case "e":
		m.Shares[Scan] = 0.95
		m.Shares[Insert] = 0.05
	case "f":
		m.Shares[Read] = 0.5
		m.Shares[ReadModifyWrite] = 0.5
	default:
		return Mix{}, fmt.Errorf("unknown core workload %q: use a, b, c, d, e or f", letter)
	}
	return m, nil
}

// Writes reports whether the mix contains writes.
func (m *Mix) Writes() bool {
	return m.Shares[Update] > 0 || m.Shares[Insert] > 0 || m.Shares[ReadModifyWrite] > 0
}

// Validate returns an error if the mix is invalid.
func (m *Mix) Validate() error {
	sum := 0.0
	for k, s := range m.Shares {
		if !isShare(s) {
			return fmt.Errorf("workload %s: the share of %s is %v, but must be between 0 and 1", m.Name, Kind(k), s)
		}
		sum += s
	}
	if math.Abs(sum-1) > 1e-9 {
		return fmt.Errorf("workload %s: the shares add up to %v, but must add up to 1", m.Name, sum)
	}
	if m.Shares[Scan] > 0 && (m.ScanMin < 1 || m.ScanMax < m.ScanMin || m.ScanMax > ScanLengthMax) {
		return fmt.Errorf("workload %s: invalid scan lengths %d..%d: both must be between 1 and %d, and the maximum must not be below the minimum", m.Name, m.ScanMin, m.ScanMax, ScanLengthMax)
	}
	if !isShare(m.HotRecords) || !isShare(m.HotRequests) {
		return fmt.Errorf("workload %s: the shares of the hot spot are %v and %v, but must be between 0 and 1", m.Name, m.HotRecords, m.HotRequests)
	}
	if !slices.Contains(Distributions(), string(m.Request)) {
		return fmt.Errorf("workload %s: unknown distribution %q: use one of %s", m.Name,
			m.Request, strings.Join(Distributions(), " "))
	}
	return nil
}

func isShare(x float64) bool { return x >= 0 && x <= 1 }
