package mvcc

// Meter limits the memory that one read retains.
type Meter interface {
	// Keep receives the total size in bytes of the rows that the read retains. It returns an error
	// to reject the read.
	Keep(total int) error
}

// SetMeter sets the meter that Keep consults. The default, nil, imposes no limit.
func (r *Reader) SetMeter(m Meter) { r.meter = m }

// Keep reports the total bytes that a read retains to the Reader's meter. A read that accumulates
// more than one page must call Keep whenever the total grows, and must fail if Keep returns an
// error. A nil Reader imposes no limit.
func (r *Reader) Keep(total int) error {
	if r == nil || r.meter == nil {
		return nil
	}
	return r.meter.Keep(total)
}
