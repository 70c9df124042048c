package backup

import "testing"

// TestTimeOfTheLastPoint restores at the time that is printed for the end of the log.
func TestTimeOfTheLastPoint(t *testing.T) {
	w, dest := newWorld(long(t), 1), t.TempDir()
	x := w.attach(dest, small)
	x.full()
	w.fill("default", 1, "v")
	end := x.step()
	c, err := OpenAt(w.ctx, dest, "", end.EndOfMillisecond(), nil, small)
	must(t, err)
	if c.Summary.Timestamp != end {
		t.Errorf("the point is %v, want %v", c.Summary.Timestamp, end)
	}
}
