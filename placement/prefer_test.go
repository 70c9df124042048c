package placement

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// FuzzParsePreferences checks that parsing keeps every tier, that the printed prefixes parse to the
// same list, and that a node in a listed locality gets at least the preference of that entry.
func FuzzParsePreferences(f *testing.F) {
	for _, text := range []string{"", " , ", "region=a", "region=a,zone=1,region=b", " region=a ,,region=a,zone=1", "a,b,a", "=,=x,y"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all := ParsePreferences(text)
		var want []string
		for tier := range strings.SplitSeq(text, ",") {
			want = append(want, strings.TrimSpace(tier))
		}
		want = slices.DeleteFunc(want, func(tier string) bool { return tier == "" })
		got := slices.Concat(all...)
		if !slices.Equal(got, want) {
			t.Fatalf("%q has the tiers %q, want %q", text, got, want)
		}
		if again := ParsePreferences(strings.Join(got, ",")); !reflect.DeepEqual(again, all) {
			t.Fatalf("%q parses to %q, but to %q after a round trip", text, all, again)
		}
		for i, prefix := range all {
			locality := strings.Join(prefix, ",")
			if alone := ParsePreferences(locality); len(alone) != 1 {
				t.Fatalf("the prefix %q parses to %q", locality, alone)
			}
			if preference := all.Of(locality); preference < len(all)-i {
				t.Fatalf("%q is entry %d of %q, but has the preference %d", locality, i, all, preference)
			}
		}
	})
}
