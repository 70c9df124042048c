package kv

import "time"

// BackupDestinationBytesMax is the maximum length of BackupReport.Destination.
const BackupDestinationBytesMax = 1024

// BackupReport tells the cluster that it can be restored from a backup. The cluster keeps the
// report with the newest point, and shows it in its status. It requires VersionBackupReports.
type BackupReport struct {
	Destination string    // the directory or URL, without credentials
	Restorable  Timestamp // the newest point that the destination covers
	Continuous  bool      // the sender follows the cluster, and reports again within seconds
}

// BackupStatus describes the newest restorable point of a cluster.
type BackupStatus struct {
	BackupReport
	Age time.Duration // from Restorable to the present, in cluster time
}
