package core

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// entryFormat is the format byte at the start of every log entry of the system partition.
const entryFormat = 1

// kind identifies the type of a command. The values are stored in the log and must not change.
type kind byte

const (
	kindInitCluster     kind = 1
	kindJoin            kind = 2
	kindCreateKeyspace  kind = 3
	kindDropKeyspace    kind = 4
	kindKeyspaceReady   kind = 5
	kindForgetKeyspace  kind = 6
	kindPutDescriptor   kind = 7
	kindExtendBound     kind = 8
	kindReserveSplit    kind = 9 // since version 8
	kindForgetNode      kind = 10
	kindSetVoters       kind = 11
	kindSetKeyspace     kind = 12
	kindRaiseVersion    kind = 13 // this and the following kinds: since version 8
	kindReplicasCreated kind = 14
	kindAddEvents       kind = 15
	kindSetDuty         kind = 16
	kindRetireNode      kind = 17
	kindChangeUser      kind = 18
	kindSetQuota        kind = 19
	kindRecordTime      kind = 20 // since version 9
	kindSealKeyspace    kind = 21
	kindEndSealing      kind = 22
	kindSaveLost        kind = 23
	kindDismissLost     kind = 24
	kindSetCompaction   kind = 25
	kindRecordBackup    kind = 26
	kindChangeEtcdAuth  kind = 27
	kindChangeMember    kind = 28

	kindRecordComparison    kind = 29 // since version 10
	kindMarkComparison      kind = 30
	kindRecreateKeyspace    kind = 31
	kindBeginTimeline       kind = 32
	kindSettleDisplaced     kind = 33
	kindRecordContradiction kind = 34

	kindReserveMerge kind = 35
	kindDecideMerge  kind = 36
	kindForgetMerge  kind = 37
	kindKeepBoundary kind = 38

	kindSetReplicas  kind = 40 // since version 10
	kindCreateRaised kind = 41

	kindRestrict kind = 42 // since version 11

	kindCreateInheriting kind = 50 // since version 12

	kindRecreateInheriting kind = 65 // since version 13
	kindEndExpiryIndex     kind = 66
)

// command is a replicated change to the applied state.
type command interface {
	kind() kind
	appendBody(b []byte) []byte
	decodeBody(d *kv.Decoder)
	// apply executes the command deterministically. If it returns an error, the state is unchanged.
	apply(s *state) result
}

// result is the outcome of an applied command, for use by the leader.
type result struct {
	err       *kv.Error
	node      kv.NodeID
	keyspace  kv.KeyspaceID
	touched   []kv.PartitionID // partitions whose orders may have changed
	member    kv.MemberOutcome
	upperHalf kv.PartitionID // partition created by a split of touched[0]
}

// proposed is a command with the number by which its leader finds the pending request. The number
// is 0 if no request waits for the command.
type proposed struct {
	number  uint64
	command command
}

func encodeCommand(p proposed) []byte {
	b := binary.AppendUvarint([]byte{byte(p.command.kind())}, p.number)
	return p.command.appendBody(b)
}

func decodeCommand(b []byte) (proposed, error) {
	d := kv.NewDecoder("core command", b)
	k := kind(d.Byte())
	p := proposed{number: d.Uvarint(maxUint64), command: newCommand(k)}
	if p.command == nil {
		d.Newer("unknown kind %d", k)
		return proposed{}, d.Err()
	}
	p.command.decodeBody(d)
	return p, d.Finish()
}

func newCommand(k kind) command {
	switch k {
	case kindInitCluster:
		return &initCluster{}
	case kindJoin:
		return &join{}
	case kindCreateKeyspace:
		return &createKeyspace{}
	case kindDropKeyspace:
		return &dropKeyspace{}
	case kindKeyspaceReady:
		return &keyspaceReady{}
	case kindForgetKeyspace:
		return &forgetKeyspace{}
	case kindPutDescriptor:
		return &putDescriptor{}
	case kindExtendBound:
		return &extendBound{}
	case kindBeginTimeline:
		return &beginTimeline{}
	case kindSettleDisplaced:
		return &settleDisplaced{}
	case kindRecordContradiction:
		return &recordContradiction{}
	case kindSetVoters:
		return &setVoters{}
	case kindForgetNode:
		return &forgetNode{}
	case kindSetKeyspace:
		return &setKeyspace{}
	case kindSetReplicas:
		return &setReplicas{}
	case kindCreateRaised:
		return &createRaised{}
	case kindRaiseVersion:
		return &raiseVersion{}
	case kindReserveSplit:
		return &reserveSplit{}
	case kindReplicasCreated:
		return &replicasCreated{}
	case kindAddEvents:
		return &addEvents{}
	case kindSetDuty:
		return &setDuty{}
	case kindRetireNode:
		return &retireNode{}
	case kindRecordBackup:
		return &recordBackup{}
	case kindChangeMember:
		return &changeMember{}
	case kindRecordTime:
		return &recordTime{}
	case kindSealKeyspace:
		return &sealKeyspace{}
	case kindEndExpiryIndex:
		return &endExpiryIndex{}
	case kindEndSealing:
		return &endSealing{}
	case kindSaveLost:
		return &saveLost{}
	case kindDismissLost:
		return &dismissLost{}
	case kindRecordComparison:
		return &recordComparison{}
	case kindMarkComparison:
		return &markComparison{}
	case kindRecreateKeyspace:
		return &recreateKeyspace{}
	}
	return cmp.Or(newPolicyCommand(k), newMergeCommand(k))
}

// PackCommands combines encoded commands into the data of one log entry.
func PackCommands(cmds [][]byte) []byte {
	n := 1
	for _, c := range cmds {
		n += binary.MaxVarintLen32 + len(c)
	}
	b := append(make([]byte, 0, n), entryFormat)
	for _, c := range cmds {
		b = kv.AppendBytes(b, c)
	}
	return b
}

func unpackCommands(data []byte) ([]proposed, error) {
	d := kv.NewDecoder("core log entry", data)
	d.Format(entryFormat)
	var all []proposed
	for d.Err() == nil && d.More() {
		c := d.Bytes(CommandBytesMax)
		if d.Err() != nil {
			break
		}
		p, err := decodeCommand(c)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, d.Finish()
}

// initCluster creates the cluster. It registers the founders, the system partition that they
// formed, and the default keyspace.
type initCluster struct {
	ClusterID uint64
	Replicas  int
	Founders  []kv.NodeInfo
	System    *kv.Descriptor
	Default   createKeyspace
}

func (*initCluster) kind() kind { return kindInitCluster }

func (c *initCluster) appendBody(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, c.ClusterID)
	b = binary.AppendUvarint(b, uint64(c.Replicas))
	b = binary.AppendUvarint(b, uint64(len(c.Founders)))
	for _, n := range c.Founders {
		b = kv.AppendNodeInfo(b, n)
	}
	b = kv.AppendDescriptor(b, c.System)
	return c.Default.appendBody(b)
}

func (c *initCluster) decodeBody(d *kv.Decoder) {
	c.ClusterID = d.Uint64()
	c.Replicas = int(d.Uvarint(kv.ReplicasMax))
	for range d.Count(NodesMax, nodeInfoBytesMin) {
		c.Founders = append(c.Founders, d.NodeInfo())
	}
	c.System = d.Descriptor()
	c.Default.decodeBody(d)
}

// nodeInfoBytesMin is the minimum encoded size of a kv.NodeInfo.
const nodeInfoBytesMin = 13

// join registers a node, or updates a node's address and locality.
type join struct {
	Address  string
	Locality string
	Nonce    uint64
}

func (*join) kind() kind { return kindJoin }

func (c *join) appendBody(b []byte) []byte {
	b = kv.AppendString(b, c.Address)
	b = kv.AppendString(b, c.Locality)
	return binary.BigEndian.AppendUint64(b, c.Nonce)
}

func (c *join) decodeBody(d *kv.Decoder) {
	c.Address = d.String(kv.AddressBytesMax)
	c.Locality = d.String(kv.LocalityBytesMax)
	c.Nonce = d.Uint64()
}

// createKeyspace creates a keyspace, with its partitions on the nodes that the proposing leader
// chose.
type createKeyspace struct {
	Name    string
	Scheme  kv.Scheme
	SplitAt [][]byte // range scheme: len(Placement)-1 ascending user keys
	// Placement lists the nodes of each partition, in key order. The first node of each list is the
	// preferred initial leader.
	Placement [][]kv.NodeID
	Retention time.Duration
}

func (*createKeyspace) kind() kind { return kindCreateKeyspace }

func (c *createKeyspace) appendBody(b []byte) []byte {
	b = kv.AppendString(b, c.Name)
	b = append(b, byte(c.Scheme))
	b = binary.AppendUvarint(b, uint64(len(c.SplitAt)))
	for _, k := range c.SplitAt {
		b = kv.AppendBytes(b, k)
	}
	b = binary.AppendUvarint(b, uint64(len(c.Placement)))
	for _, nodes := range c.Placement {
		b = binary.AppendUvarint(b, uint64(len(nodes)))
		for _, n := range nodes {
			b = binary.AppendUvarint(b, uint64(n))
		}
	}
	return kv.AppendRetention(b, c.Retention)
}

func (c *createKeyspace) decodeBody(d *kv.Decoder) {
	c.Name = d.String(kv.KeyspaceNameBytesMax)
	c.Scheme = kv.Scheme(d.Byte())
	for range d.Count(kv.HashPartitionsMax, 1) {
		c.SplitAt = append(c.SplitAt, d.Bytes(kv.KeyBytesMax))
	}
	for range d.Count(kv.HashPartitionsMax, 1) {
		var nodes []kv.NodeID
		for range d.Count(kv.ReplicasMax, 1) {
			nodes = append(nodes, kv.NodeID(d.Uvarint(maxUint64)))
		}
		c.Placement = append(c.Placement, nodes)
	}
	c.Retention = d.Retention()
}

// dropKeyspace frees a keyspace's name and starts to delete its data, without waiting for its
// transactions.
type dropKeyspace struct{ Keyspace kv.KeyspaceID }

func (*dropKeyspace) kind() kind { return kindDropKeyspace }

func (c *dropKeyspace) appendBody(b []byte) []byte {
	return binary.AppendUvarint(b, uint64(c.Keyspace))
}

func (c *dropKeyspace) decodeBody(d *kv.Decoder) { c.Keyspace = kv.KeyspaceID(d.Uvarint(1<<32 - 1)) }

// keyspaceReady is the command that records that all initial replicas of a keyspace exist.
type keyspaceReady struct{ Keyspace kv.KeyspaceID }

func (*keyspaceReady) kind() kind { return kindKeyspaceReady }

func (c *keyspaceReady) appendBody(b []byte) []byte {
	return binary.AppendUvarint(b, uint64(c.Keyspace))
}

func (c *keyspaceReady) decodeBody(d *kv.Decoder) { c.Keyspace = kv.KeyspaceID(d.Uvarint(1<<32 - 1)) }

// forgetKeyspace removes the records of a dropped keyspace after its replicas have been deleted.
type forgetKeyspace struct{ Keyspace kv.KeyspaceID }

func (*forgetKeyspace) kind() kind { return kindForgetKeyspace }

func (c *forgetKeyspace) appendBody(b []byte) []byte {
	return binary.AppendUvarint(b, uint64(c.Keyspace))
}

func (c *forgetKeyspace) decodeBody(d *kv.Decoder) { c.Keyspace = kv.KeyspaceID(d.Uvarint(1<<32 - 1)) }

// putDescriptor stores a descriptor that a partition's leader reported.
type putDescriptor struct{ Descriptor *kv.Descriptor }

func (*putDescriptor) kind() kind { return kindPutDescriptor }

func (c *putDescriptor) appendBody(b []byte) []byte { return kv.AppendDescriptor(b, c.Descriptor) }
func (c *putDescriptor) decodeBody(d *kv.Decoder)   { c.Descriptor = d.Descriptor() }

// extendBound raises the oracle's bound, the upper limit for granted timestamps.
type extendBound struct{ Bound kv.Timestamp }

func (*extendBound) kind() kind { return kindExtendBound }

func (c *extendBound) appendBody(b []byte) []byte { return binary.AppendUvarint(b, uint64(c.Bound)) }
func (c *extendBound) decodeBody(d *kv.Decoder)   { c.Bound = kv.Timestamp(d.Uvarint(maxUint64)) }
