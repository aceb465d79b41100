package owners

import (
	"cmp"
	"context"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	statePath = conffile.StateDir + "/owners.json"
	// maxState has room for the renumbering of about a million files.
	maxState = 256 << 20
)

// state is the persistent progress of matching the machine's UIDs and GIDs to the IDs that are recorded on its disks. If the file is
// corrupt, the disks are compared with the accounts again.
type state struct {
	// New means that the accounts may be renumbered. Unlike the first-boot marker file, it survives a reboot.
	New bool `json:"new,omitempty"`
	// Fresh has the names with an ID in the manifest that the machine lacked. If a package creates one, it may be renumbered too.
	Fresh accounts.IDs `json:"fresh,omitzero"`
	// Adopted lists the mount points whose recorded IDs this machine has taken over, and keeps up to date.
	Adopted []string `json:"adopted,omitempty"`
	// Reserved has the IDs that the manifest and the disks expect.
	Reserved accounts.IDs `json:"reserved"`
	// Unfinished is set while accounts are renumbered.
	Unfinished *renumbering `json:"unfinished,omitempty"`
}

func (s *state) adopt(mounts []string) {
	s.Adopted = slices.Compact(slices.Sorted(slices.Values(append(s.Adopted, mounts...))))
}

func loadState(h *host.Host) (s state, err error) {
	err = conffile.LoadJSON(h, statePath, maxState, &s)
	return s, err
}

func updateState(h *host.Host, change func(*state)) error {
	s, err := loadState(h)
	if err != nil {
		return err
	}
	change(&s)
	return conffile.SaveJSON(h, statePath, s)
}

// NewUID returns the UID for an account that is about to be created. That is the UID reserved for the account, if it is free. Otherwise
// it is a free, unreserved UID, which is preferred if possible. NewUID returns 0, meaning any free UID, if all reserved UIDs are
// already in use.
func NewUID(h *host.Host, name string, system bool, preferred int) (int, error) {
	return newID(h, uids, name, system, preferred)
}

// ClaimGID returns the GID for a group that is about to be created, and frees it if a placeholder has it. That is listed, unless it
// is 0, or else the GID that the group had before. Otherwise ClaimGID is like NewUID.
func ClaimGID(ctx context.Context, h *host.Host, name string, system bool, listed, preferred int) (int, error) {
	reader := accounts.NewReader(h)
	retired, err := reader.Retired()
	if err != nil {
		return 0, err
	}
	if gid := cmp.Or(listed, retired.Groups[name]); gid != 0 {
		return gid, reader.ReleaseGID(ctx, gid)
	}
	return newID(h, gids, name, system, preferred)
}

func newID(h *host.Host, kind idKind, name string, system bool, preferred int) (int, error) {
	s, err := loadState(h)
	if err != nil {
		return 0, err
	}
	db, err := accounts.NewReader(h).Load()
	if err != nil {
		return 0, err
	}
	reserved, present := kind.of(s.Reserved), kind.of(db.IDs())
	if id := reserved[name]; id != 0 && !present.Has(id) {
		return id, nil
	}
	hasUnusedReservation := slices.ContainsFunc(reserved.Names(), func(name string) bool { return !present.Has(reserved[name]) })
	if !hasUnusedReservation {
		return 0, nil
	}
	taken := func(id int) bool { return present.Has(id) || reserved.Has(id) }
	// An account prefers the UID that it had, which a placeholder may have kept for it.
	wasKept := kind == uids && present.Holder(preferred, name) == "" && reserved.Holder(preferred, name) == ""
	if preferred != 0 && (wasKept || !taken(preferred)) {
		return preferred, nil
	}
	return accounts.FreeID(system, taken), nil
}
