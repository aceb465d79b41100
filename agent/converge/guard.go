package converge

import (
	"context"
	"net/netip"
)

// Guard describes the connectivity that must be confirmed after a change.
type Guard struct {
	// Fingerprint identifies the desired configuration. One that was confirmed before needs no new confirmation.
	Fingerprint string
	// Inbound lists the ports of sshd, which must stay reachable. A new connection to a server is always required.
	Inbound []uint16
	// Opens is one of Inbound that the change adds, or 0. It must become reachable if another of them was.
	Opens uint16
	// Admits, if set, reports whether the desired state lets a source reach a port. Sources that are blocked on purpose need not confirm
	// the change.
	Admits func(port uint16, source netip.Addr) bool
	// Undo describes how to restore the current state. It is called before Apply and changes nothing.
	Undo func(ctx context.Context) (Undo, error)
}

// Undo restores the state before a change. It stays on disk until the change is confirmed, so it survives a crash or reboot. Files
// are restored first. Then all commands run in order, even if one fails.
type Undo struct {
	Files    []SavedFile `json:"files,omitempty"`
	Commands [][]string  `json:"commands,omitempty"`
}

// SavedFile is a file's state before a change.
type SavedFile struct {
	Path    string `json:"path"`
	Absent  bool   `json:"absent,omitempty"`
	Content []byte `json:"content,omitempty"`
	// Link is the target, if the file was a symbolic link.
	Link string `json:"link,omitempty"`
	Mode uint32 `json:"mode,omitempty"`
	UID  int    `json:"uid,omitempty"`
	GID  int    `json:"gid,omitempty"`
}
