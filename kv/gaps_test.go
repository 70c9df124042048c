package kv

import "testing"

func TestGaps(t *testing.T) {
	gaps := RevisionGaps{{After: 10, To: 100}, {After: 100, To: 200}, {After: 205, To: 300}}
	for r, want := range map[Revision]Revision{10: 10, 11: 100, 99: 100, 100: 100, 101: 200, 205: 205, 299: 300, 301: 301} {
		if got := gaps.Skip(r); got != want {
			t.Errorf("Skip(%d) = %d, want %d", r, got, want)
		}
	}
	for n, want := range map[Revision]Revision{0: 302, 2: 300, 3: 204, 7: 200, 8: 9, 16: 1, 17: 0, 1000: 0} {
		if got := gaps.Back(302, n); got != want {
			t.Errorf("Back(302, %d) = %d, want %d", n, got, want)
		}
	}
	if got := gaps.Between(100, 299); len(got) != 1 || got[0] != gaps[1] {
		t.Errorf("Between(100, 299) = %v", got)
	}
	if !gaps.Valid(300) || gaps.Valid(299) {
		t.Error("gaps must end by the newest revision")
	}
	for _, bad := range []RevisionGaps{{{0, 5}}, {{5, 5}}, {{5, 9}, {8, 20}}} {
		if bad.Valid(100) {
			t.Errorf("%v is valid", bad)
		}
	}
}

func TestJumpTarget(t *testing.T) {
	const millis = 1_800_000_000_000
	first, byClock := JumpTarget(MakeTimestamp(millis, 7), 452)
	if first != millis*1000 || !byClock {
		t.Fatalf("%d, %v", first, byClock)
	}
	// Two jumps from a keyspace that has jumped recently must differ by the time between them.
	a, _ := JumpTarget(MakeTimestamp(millis+5000, 0), first+10)
	b, _ := JumpTarget(MakeTimestamp(millis+6000, 0), first+10)
	if a <= first+10 || b-a != 1_000_000 {
		t.Errorf("jumps from %d go to %d and %d", first+10, a, b)
	}
	if to, byClock := JumpTarget(MakeTimestamp(millis, 0), 2*first); to <= 2*first || byClock {
		t.Errorf("ahead of the clock: %d, %v", to, byClock)
	}
}
