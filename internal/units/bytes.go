package units

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

var sizePattern = regexp.MustCompile(`^(?i)\+?(\d{1,19}(?:\.\d{1,12})?)\s*(?:B|((?-i:[KMGTkmgt]))(B|iB|i))?$`)

// ParseBytes parses a size such as 512, 64KiB, 1.5GB or 4Gi. As in SI and Kubernetes, a unit with
// an i is a power of 1024, and one without is a power of 1000. A fraction of a byte is dropped. A
// bare K, M, G or T is rejected, because programs disagree about its meaning.
func ParseBytes(s string) (int64, error) {
	m := sizePattern.FindStringSubmatch(s)
	if m == nil || m[2] == "" && strings.Contains(m[1], ".") {
		return 0, fmt.Errorf("%q is not a size such as 512, 64MiB or 4GB", s)
	}
	size, _ := new(big.Rat).SetString(m[1]) // the pattern admits only decimal numbers
	base := big.NewRat(1024, 1)
	if strings.EqualFold(m[3], "B") {
		base = big.NewRat(1000, 1)
	}
	if m[2] != "" {
		for range 1 + strings.Index("KMGT", strings.ToUpper(m[2])) {
			size.Mul(size, base)
		}
	}
	n := new(big.Int).Quo(size.Num(), size.Denom())
	if !n.IsInt64() {
		return 0, fmt.Errorf("size %s is out of range", s)
	}
	return n.Int64(), nil
}

// RoundBytes rounds a size to about three digits in a binary unit, such as 1.5GiB. ParseBytes
// accepts the result.
func RoundBytes(n int64) string {
	x, unit := float64(n), "B"
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if x < 1023.5 {
			break
		}
		x, unit = x/1024, larger
	}
	if x >= 100 {
		return fmt.Sprintf("%.0f%s", x, unit)
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", x), ".0") + unit
}
