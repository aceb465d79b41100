package accounts

import (
	"cmp"
	"maps"
	"slices"
)

// The usual limits of login.defs(5).
const (
	firstSystemID = 100
	// FirstRegularID is the lowest ID of accounts and groups that do not belong to the system.
	FirstRegularID = 1000
	// LastRegularID is the highest that useradd(8) chooses.
	LastRegularID = 60000
)

// Numbers maps user names to UIDs, or group names to GIDs.
type Numbers map[string]int

// IDs contains the UIDs of accounts and the GIDs of groups.
type IDs struct {
	Users  Numbers `json:"users,omitempty"`
	Groups Numbers `json:"groups,omitempty"`
}

// NewIDs returns an empty table.
func NewIDs() IDs { return IDs{Users: Numbers{}, Groups: Numbers{}} }

// IDs returns the numbers of all accounts and groups.
func (db *DB) IDs() IDs {
	ids := NewIDs()
	for name, u := range db.users {
		ids.Users[name] = u.UID
	}
	for name, g := range db.groups {
		ids.Groups[name] = g.GID
	}
	return ids
}

// Names returns the names in the order of their numbers.
func (n Numbers) Names() []string {
	return slices.SortedFunc(maps.Keys(n), func(a, b string) int { return cmp.Or(cmp.Compare(n[a], n[b]), cmp.Compare(a, b)) })
}

// Has reports whether any name has the number.
func (n Numbers) Has(id int) bool {
	for _, other := range n {
		if other == id {
			return true
		}
	}
	return false
}

// FreeID returns an unused UID or GID. For a system account it searches downwards from 999. For a regular account, or if the system
// range is full, it searches upwards from 1000.
func FreeID(system bool, taken func(id int) bool) int {
	for id := FirstRegularID - 1; system && id >= firstSystemID; id-- {
		if !taken(id) {
			return id
		}
	}
	id := FirstRegularID
	for taken(id) {
		id++
	}
	return id
}
