package kv

import "time"

// BackupDestinationBytesMax is the maximum length of BackupReport.Destination.
const BackupDestinationBytesMax = 1024

// BackupReport tells the cluster that it can be restored from a backup. The cluster keeps the
// report with the newest point, and shows it in its status.
//
// The cluster also keeps the newest continuous report of each destination,
// until it gets a continuous report for that destination in which Restorable is 0.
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

// TimelinesMax is the number of timelines that a cluster remembers.
const TimelinesMax = 256

// Timeline is the range of timestamps that one leader of the core may have allocated. A timestamp
// stays in its timeline for good, unless the cluster is started from disks that are older than the
// timestamp.
type Timeline struct {
	ID       uint64
	From, To Timestamp // To is exclusive, and grows while the timeline is the newest
}
