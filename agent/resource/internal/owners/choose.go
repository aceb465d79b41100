package owners

import (
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/internal/errs"
)

// idKind distinguishes UIDs from GIDs. Its values are the manifest's field names.
type idKind string

const (
	uids idKind = "uid"
	gids idKind = "gid"
)

func (k idKind) of(ids accounts.IDs) accounts.Numbers {
	if k == uids {
		return ids.Users
	}
	return ids.Groups
}

// disk is a file system inherited from the machine that this one replaces, which recorded its UIDs and GIDs on it. The files store
// their owners by number, so this machine's accounts need the same IDs.
type disk struct {
	mount    string
	recorded accounts.IDs
	// hasFiles reports whether an ID owns any file on the disk. The first call scans the whole file system.
	hasFiles func(kind idKind, id int) bool
}

// claim is a requirement that an account or group has a certain ID. It comes from a disk's record, or from the manifest if disk is nil.
type claim struct {
	name string
	id   int
	disk *disk
}

// contradicts reports whether two claims give one name two IDs, or one ID to two names.
func (c claim) contradicts(other claim) bool { return (c.name == other.name) != (c.id == other.id) }

func (c claim) source() string {
	if c.disk == nil {
		return "in the manifest"
	}
	return "on " + c.disk.mount
}

// wantedNumbers returns the IDs that the manifest and the disks require, or an error if they conflict. present contains the machine's
// current IDs. listed contains the manifest's names, with 0 where it specifies no ID.
//
// A disk's claim that would cause a renumbering or a conflict is dropped if the ID owns no file on the disk. The disk is scanned only
// for such claims.
func wantedNumbers(kind idKind, present, listed accounts.Numbers, disks []*disk) (accounts.Numbers, error) {
	var claims []claim
	for _, name := range listed.Names() {
		if listed[name] != 0 {
			claims = append(claims, claim{name: name, id: listed[name]})
		}
	}
	for _, d := range disks {
		recorded := kind.of(d.recorded)
		for _, name := range recorded.Names() {
			// Ignore a recorded account that is neither in the manifest nor on this machine.
			if _, isListed := listed[name]; isListed || present[name] != 0 {
				claims = append(claims, claim{name, recorded[name], d})
			}
		}
	}
	binding := slices.DeleteFunc(slices.Clone(claims), func(c claim) bool {
		canCreate := present[c.name] == 0 && !present.Has(c.id)
		fits := present[c.name] == c.id || canCreate
		harmless := fits && !slices.ContainsFunc(claims, c.contradicts)
		return c.disk != nil && !harmless && !c.disk.hasFiles(kind, c.id)
	})
	wanted := accounts.Numbers{}
	for _, c := range binding {
		if i := slices.IndexFunc(binding, c.contradicts); i >= 0 {
			other := binding[i]
			return nil, errs.New(errs.Conflict, "cannot keep the owners of files: %s has %s %d %s, but %s has %d %s",
				c.name, kind, c.id, c.source(), other.name, other.id, other.source()).
				WithHint("correct the %s in the manifest, or give the files another number with chown(1)", kind)
		}
		wanted[c.name] = c.id
	}
	return wanted, nil
}

// changedNumbers maps current IDs to new ones, so that each wanted ID either belongs to its name or is free. Root is never changed. For
// example, if db has 101 but needs 102, which web has, the result is {101: 102, 102: 999}.
func changedNumbers(kind idKind, present, wanted accounts.Numbers, disks []*disk) map[int]int {
	targets := map[int]int{}
	for name, id := range wanted {
		if present[name] != 0 {
			targets[present[name]] = id
		}
	}
	given := map[int]bool{}
	taken := func(id int) bool {
		return present.Has(id) || wanted.Has(id) || given[id] || slices.ContainsFunc(disks, func(d *disk) bool { return d.hasFiles(kind, id) })
	}
	for _, name := range present.Names() {
		// This account has an ID that another one needs, and no required ID of its own, so move it to a free ID.
		if id := present[name]; targets[id] == 0 && wanted.Has(id) {
			free := accounts.FreeID(id < accounts.FirstRegularID, taken)
			targets[id], given[free] = free, true
		}
	}
	maps.DeleteFunc(targets, func(from, to int) bool { return from == to })
	return targets
}
