package mvcc

// Meter limits the memory that one read keeps.
type Meter interface {
	// Keep is told how many bytes of rows the read keeps in total, and may refuse them.
	Keep(total int) error
}

// SetMeter sets the meter that Keep asks; nil, as in a new Reader, allows everything.
func (r *Reader) SetMeter(m Meter) { r.meter = m }

// Keep must be called by a read that collects more than one page, whenever its total grows. The read
// ends with the error, if there is one. A nil Reader allows everything.
func (r *Reader) Keep(total int) error {
	if r == nil || r.meter == nil {
		return nil
	}
	return r.meter.Keep(total)
}
