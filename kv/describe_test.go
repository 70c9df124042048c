package kv

import "testing"

func TestMessagesShowBothNotationsOfAnID(t *testing.T) {
	for got, want := range map[string]string{
		DescribeCluster(255):       "00000000000000ff (decimal 255)",
		DescribeCluster(1<<64 - 1): "ffffffffffffffff (decimal 18446744073709551615)",
		DescribeLease(255):         "255 (hexadecimal 00000000000000ff)",
		DescribeLease(-1):          "-1 (hexadecimal ffffffffffffffff)",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
