package link

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"time"

	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// Signals are the traffic of a link that no node.Node sees. A list of nodes is [count 2, big-endian]
// followed by eight bytes for each ID.
const (
	// frameQuery is the first byte of a frame that asks the receiver to which nodes it can relay. No
	// message starts with this byte. A list of nodes follows, and then any padding.
	frameQuery byte = 0xfe

	// signalPulse tells the sender that its bytes are arriving, so that a connection to a vanished
	// machine times out.
	signalPulse byte = 1
	// signalOffer responds to a query. A list of nodes follows.
	signalOffer byte = 2

	// paddingBytes exceeds a jumbo frame, but fits in TCP's initial window. A path that drops only
	// large packets then fails the handshake, instead of stalling each link after it has opened.
	paddingBytes = 10 << 10
)

const (
	// keepaliveEvery is the interval at which both connections of a link carry a query without targets.
	// Either may otherwise be idle for longer than linkSilenceMax.
	keepaliveEvery = time.Second
	// Every paddedEvery-th keepalive is padded. That reveals a path which has begun to drop large
	// packets, and which would otherwise stall only the other connections to an idle peer.
	paddedEvery = 10
)

var (
	keepalive       = queryFrame(nil, 0)
	paddedKeepalive = queryFrame(nil, paddingBytes)
)

func queryFrame(targets []kv.NodeID, padding int) []byte {
	body := append(appendNodes([]byte{frameQuery}, targets), make([]byte, padding)...)
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

func appendNodes(b []byte, ids []kv.NodeID) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(ids)))
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return b
}

func readNodes(from io.Reader) ([]kv.NodeID, error) {
	var count uint16
	if err := binary.Read(from, binary.BigEndian, &count); err != nil {
		return nil, err
	}
	if count > route.TargetsMax {
		return nil, kv.Errorf(kv.Corruption, "a peer lists %d nodes for relaying, but the limit is %d",
			count, route.TargetsMax)
	}
	ids := make([]kv.NodeID, count)
	return ids, binary.Read(from, binary.BigEndian, ids)
}

// keepLinksAlive sends keepalives until p is closed.
func (p *Peers) keepLinksAlive() {
	for round := 1; cadence.Wait(p.ctx, keepaliveEvery); round++ {
		frame := keepalive
		if round%paddedEvery == 0 {
			frame = paddedKeepalive
		}
		for _, x := range p.All() {
			x.out.signal(frame)
			x.urgent.signal(keepalive)
		}
	}
}

// query records the targets of a query frame.
func (a *assembly) query(frame []byte) error {
	targets, err := readNodes(bytes.NewReader(frame[1:]))
	if err != nil {
		return kv.Errorf(kv.Corruption, "cannot decode a peer's query for relays: %v", err)
	}
	if len(targets) > 0 {
		a.asked = targets
	}
	return nil
}

// offer responds to a query, unless there is nothing to offer.
func (l *link) offer(targets []kv.NodeID) error {
	if len(targets) == 0 {
		return nil
	}
	_, err := l.conn.Write(appendNodes([]byte{signalOffer}, targets))
	return err
}

// pulsing reads from a link's connection, and sends a pulse when one is due. Pulses follow bytes
// instead of frames, because one frame can take longer than linkSilenceMax on a thin path.
type pulsing struct{ *link }

func (l pulsing) Read(b []byte) (int, error) {
	n, err := l.conn.Read(b)
	if err != nil || l.pulseEvery == 0 {
		return n, err
	}
	if now := time.Now(); !now.Before(l.pulseAt) {
		l.pulseAt = now.Add(l.pulseEvery)
		_ = l.conn.SetDeadline(now.Add(linkSilenceMax))
		_, err = l.conn.Write([]byte{signalPulse})
	}
	return n, err
}

// watch reads signals until the link fails or is silent for linkSilenceMax.
func (l *link) watch(pulse func(), offer func([]kv.NodeID)) error {
	for {
		_ = l.conn.SetReadDeadline(time.Now().Add(linkSilenceMax))
		offered, err := readSignal(l.in)
		switch {
		case err != nil:
			return err
		case offered != nil:
			offer(offered)
		default:
			pulse()
		}
	}
}

// readSignal returns the nodes of an offer, or nil for a pulse.
func readSignal(in *bufio.Reader) (offered []kv.NodeID, _ error) {
	switch kind, err := in.ReadByte(); {
	case err != nil:
		return nil, err
	case kind == signalPulse:
		return nil, nil
	case kind == signalOffer:
		return readNodes(in)
	default:
		return nil, kv.Errorf(kv.Corruption, "a peer has sent the unknown signal %d", kind)
	}
}
