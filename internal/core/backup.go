package core

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// keyBackup holds the newest restorable point. It is durable, so that a backup that has stopped is
// still noticed after a leader change or a restart.
const keyBackup = "meta/backup"

// keyContinuous holds the newest point of each continuous backup, so that no other backup hides
// that one has stopped.
const keyContinuous = "meta/followers"

// continuousMax limits the destinations in keyContinuous. Beyond it, the second oldest is dropped,
// because the oldest determines the alert.
const continuousMax = 16

// recordBackup is the command that stores a backup report, unless a newer point is stored. A report
// without a point removes the continuous backup of its destination.
type recordBackup kv.BackupReport

func (*recordBackup) kind() kind { return kindRecordBackup }

func (c *recordBackup) appendBody(b []byte) []byte {
	b = binary.AppendUvarint(kv.AppendString(b, c.Destination), uint64(c.Restorable))
	if c.Continuous {
		return append(b, 1)
	}
	return append(b, 0)
}

func (c *recordBackup) decodeBody(d *kv.Decoder) {
	c.Destination = d.String(kv.BackupDestinationBytesMax)
	c.Restorable = kv.Timestamp(d.Uvarint(maxUint64))
	c.Continuous = d.Uvarint(1) == 1
}

func (c *recordBackup) apply(s *state) result {
	if s.cluster == nil {
		return result{}
	}
	if s.version >= sinceBackupRecords {
		c.updateContinuous(s)
	}
	if c.Restorable > s.backup.Restorable {
		s.putBackup(*c)
	}
	return result{}
}

func (c *recordBackup) sameDestination(other recordBackup) bool {
	return c.Destination == other.Destination
}

// continuousBackupList returns a copy of the newest report of each continuous backup. Before
// sinceBackupRecords, only the newest of all reports was stored.
func (s *state) continuousBackupList() []recordBackup {
	if len(s.continuousBackups) == 0 && s.backup.Continuous {
		return []recordBackup{s.backup}
	}
	return slices.Clone(s.continuousBackups)
}

func (c *recordBackup) updateContinuous(s *state) {
	all := s.continuousBackupList()
	switch i := slices.IndexFunc(all, c.sameDestination); {
	case !c.Continuous:
	case c.Restorable == 0:
		all = slices.DeleteFunc(all, c.sameDestination)
		if s.backup.Continuous && c.sameDestination(s.backup) {
			s.putBackup(recordBackup{Destination: c.Destination, Restorable: s.backup.Restorable})
		}
	case i >= 0:
		all[i].Restorable = max(all[i].Restorable, c.Restorable)
	case len(all) == continuousMax:
		all[1] = *c
	default:
		all = append(all, *c)
	}
	slices.SortStableFunc(all, func(a, b recordBackup) int { return cmp.Compare(a.Restorable, b.Restorable) })
	switch {
	case slices.Equal(all, s.continuousBackups):
	case len(all) == 0:
		s.continuousBackups = nil
		s.del(keyContinuous)
	default:
		s.continuousBackups = all
		s.put(keyContinuous, encodeContinuous(all))
	}
}

func encodeContinuous(all []recordBackup) []byte {
	b := appendNumber(nil, uint64(len(all)))
	for i := range all {
		b = all[i].appendBody(b)
	}
	return b
}

func decodeContinuous(d *kv.Decoder) []recordBackup {
	d.Format(valueFormat)
	all := make([]recordBackup, d.Uvarint(continuousMax))
	for i := range all {
		all[i].decodeBody(d)
	}
	return all
}

func (s *state) putBackup(c recordBackup) {
	s.backup = c
	s.put(keyBackup, c.appendBody([]byte{valueFormat}))
}

func (ar *adminRequests) reportBackup(id RequestID, r *kv.BackupReport) {
	var err *kv.Error
	switch {
	case len(r.Destination) > kv.BackupDestinationBytesMax:
		err = kv.LimitError("the length of a backup's destination",
			kv.BackupDestinationBytesMax, int64(len(r.Destination)), "use a shorter path")
	case r.Restorable == 0 && r.Continuous: // a request to forget the destination
	case r.Restorable == 0 || r.Restorable > ar.state.bound: // a point in the future would hide all later failures
		err = kv.Errorf(kv.Invalid,
			"this cluster has not allocated the timestamp %d, so it cannot be a restorable point; report a backup of this cluster",
			r.Restorable)
	}
	if err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	ar.proposeFor(ar.await(&pendingRequest{id: id, label: "report a backup"}), (*recordBackup)(r))
}

// backupStatus adds the reported backups to a status.
func (m *Machine) backupStatus(s *kv.Status) {
	withAge := func(b recordBackup) kv.BackupStatus {
		return kv.BackupStatus{
			BackupReport: kv.BackupReport(b),
			Age:          duration(max(m.clusterMillis()-b.Restorable.UnixMillis(), 0)),
		}
	}
	if m.state.backup.Restorable != 0 {
		s.Backup = new(withAge(m.state.backup))
	}
	for _, b := range m.state.continuousBackupList() {
		s.ContinuousBackups = append(s.ContinuousBackups, withAge(b))
	}
}
