package host

// Alive is what /livez answers: nil unless the process should be restarted.
func (h *Host) Alive() error { return h.alive() }

// Ready is what /readyz answers: nil, or what the node waits for. An error can take readyPatience.
func (h *Host) Ready() error { return h.ready() }

// Awaited are the addresses of Options.Join that did not answer when they were last asked, as long as this node
// belongs to no cluster.
func (h *Host) Awaited() (addresses []string) {
	if h.dir.current().isMember() {
		return nil
	}
	b := h.bootstrap
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range b.join {
		if _, answered := b.heard[a]; !answered && b.heard != nil {
			addresses = append(addresses, a)
		}
	}
	return addresses
}
