//go:build mutants

package sim

import "testing"

// TestMutants checks that each planted bug is detected within its budget of seeds.
func TestMutants(t *testing.T) {
	for _, c := range Mutants() {
		v, err := Hunt(c, 1)
		if err != nil {
			t.Fatal(err)
		}
		if !v.OK() {
			t.Error(v)
		} else {
			t.Log(v)
		}
		if testing.Short() {
			break
		}
	}
}
