package port

// Watchers returns the port's keyspace and the number of its clients' watchers.
func (p *Port) Watchers() (keyspace string, n int) {
	if s := p.server.Load(); s != nil {
		n = s.Watchers()
	}
	return p.opts.Keyspace, n
}
