package job

import "testing"

// FuzzParentIn checks that no process name can pass for another parent.
func FuzzParentIn(f *testing.F) {
	f.Add("a) S 1 (b\n")
	f.Fuzz(func(t *testing.T, name string) {
		parentIn([]byte(name))
		if parent, ok := parentIn([]byte("7 (" + name + ") S 42 7 7 0")); parent != 42 || !ok {
			t.Errorf("the parent of %q is %d, %v", name, parent, ok)
		}
	})
}
