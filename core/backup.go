package core

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// keyBackup holds the newest restorable point. It is durable, so that a backup that has stopped is
// still noticed after a leader change or a restart.
const keyBackup = "meta/backup"

// recordBackup is the command that stores a backup report, unless a newer point is stored.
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
	c.Destination, c.Restorable, c.Continuous = d.String(kv.BackupDestinationBytesMax), kv.Timestamp(d.Uvarint(maxUint64)), d.Uvarint(1) == 1
}

func (c *recordBackup) apply(s *state) result {
	if s.cluster != nil && c.Restorable > s.backup.Restorable {
		s.putBackup(*c)
	}
	return result{}
}

func (s *state) putBackup(c recordBackup) {
	s.backup = c
	s.put(keyBackup, c.appendBody([]byte{valueFormat}))
}

func (ar *adminRequests) reportBackup(id RequestID, r *kv.BackupReport) {
	err := ar.versions.require("backup reports", kv.VersionBackupReports)
	switch {
	case len(r.Destination) > kv.BackupDestinationBytesMax:
		err = kv.LimitError("the length of a backup's destination", kv.BackupDestinationBytesMax, int64(len(r.Destination)), "use a shorter path")
	case r.Restorable == 0 || r.Restorable > ar.state.bound: // a point in the future would hide all later failures
		err = kv.Errorf(kv.Invalid, "this cluster has not allocated the timestamp %d, so it cannot be a restorable point; report a backup of this cluster", r.Restorable)
	}
	if err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	ar.proposeFor(ar.await(&pendingRequest{id: id, label: "report a backup"}), (*recordBackup)(r))
}

// backupStatus returns nil if no backup has been reported.
func (m *Machine) backupStatus() *kv.BackupStatus {
	b := kv.BackupReport(m.state.backup)
	if b.Restorable == 0 {
		return nil
	}
	return &kv.BackupStatus{BackupReport: b, Age: duration(max(m.clusterMillis()-b.Restorable.UnixMillis(), 0))}
}
