package provider

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// The kinds of [Instance.Notice].
const (
	// NoticeSpot announces that spot capacity is reclaimed.
	NoticeSpot = "spot"
	// NoticeMaintenance announces that the machine is stopped or retired, and not started again.
	NoticeMaintenance = "maintenance"
	// NoticeReboot announces an interruption after which the machine runs again with its disks.
	NoticeReboot = "reboot"
	// NoticeMigration announces that the machine moves to another host while it runs.
	NoticeMigration = "migration"
)

// TakesAway reports whether a notice announces that the cloud will stop the machine for good. The notice may be nil.
func TakesAway(n *provisionrv1.Notice) bool {
	return n.GetKind() == NoticeSpot || n.GetKind() == NoticeMaintenance
}

// Reclaims reports whether a notice announces the end of a spot machine, which follows within minutes. The notice may be nil.
func Reclaims(n *provisionrv1.Notice) bool { return n.GetKind() == NoticeSpot }
