package txn

import "testing"

func TestRollIsCompleteOnce(t *testing.T) {
	r := NewAckSet(3)
	for i, want := range []bool{false, false, true} {
		if got := r.Answered(i); got != want {
			t.Fatalf("Answered(%d) returned %v", i, got)
		}
		if r.Answered(i) {
			t.Fatalf("a duplicate response from participant %d completed the set", i)
		}
		if !r.Has(i) || r.All() != want {
			t.Fatalf("after response %d, Has is %v and All is %v", i, r.Has(i), r.All())
		}
	}
	if !NewAckSet(0).All() {
		t.Fatal("a set without participants is not complete")
	}
}
