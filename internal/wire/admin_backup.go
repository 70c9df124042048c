package wire

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func backupReportMessage(r *kv.BackupReport) *kvpb.BackupReport {
	return &kvpb.BackupReport{Destination: r.Destination, Restorable: uint64(r.Restorable), Continuous: r.Continuous}
}

// BackupReportOf converts a protobuf message to a kv.BackupReport.
func BackupReportOf(m *kvpb.BackupReport) *kv.BackupReport {
	return &kv.BackupReport{
		Destination: m.GetDestination(), Restorable: kv.Timestamp(m.GetRestorable()), Continuous: m.GetContinuous(),
	}
}

func backupStatusMessage(s *kv.BackupStatus) *kvpb.BackupStatus {
	if s == nil {
		return nil
	}
	return &kvpb.BackupStatus{Report: backupReportMessage(&s.BackupReport), AgeNanos: int64(s.Age)}
}

func backupStatusOf(m *kvpb.BackupStatus) *kv.BackupStatus {
	if m == nil {
		return nil
	}
	return &kv.BackupStatus{BackupReport: *BackupReportOf(m.GetReport()), Age: time.Duration(m.GetAgeNanos())}
}
