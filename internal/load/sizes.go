package load

import "fmt"

// Values describes the records that successful operations have read and written. Only the last
// attempt of a transaction counts. Workloads with values of their own format leave it empty.
type Values struct {
	Read    Sizes `json:"values_read,omitzero"`
	Written Sizes `json:"values_written,omitzero"`
}

func (v *Values) merge(o Values) {
	v.Read.merge(o.Read)
	v.Written.merge(o.Written)
}

// Sizes summarizes the lengths of values.
type Sizes struct {
	Count int64 `json:"count"`
	Bytes int64 `json:"bytes"`
	Min   int   `json:"min_bytes"`
	Max   int   `json:"max_bytes"`
}

func (s *Sizes) add(length int) {
	s.merge(Sizes{Count: 1, Bytes: int64(length), Min: length, Max: length})
}

func (s *Sizes) merge(o Sizes) {
	switch {
	case s.Count == 0:
		*s = o
	case o.Count > 0:
		*s = Sizes{Count: s.Count + o.Count, Bytes: s.Bytes + o.Bytes, Min: min(s.Min, o.Min), Max: max(s.Max, o.Max)}
	}
}

// mean returns 0 if there are no values.
func (s Sizes) mean() int { return int(s.Bytes / max(1, s.Count)) }

// String returns a phrase such as "100-byte values".
func (s Sizes) String() string {
	switch {
	case s.Count == 0:
		return "value size not measured"
	case s.Min == s.Max:
		return fmt.Sprintf("%d-byte values", s.Min)
	}
	return fmt.Sprintf("%d-byte to %d-byte values (mean %d)", s.Min, s.Max, s.mean())
}
