package accounts

import (
	"sync"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// madePath stores the GIDs of the groups that the agent created, by name.
const madePath = conffile.StateDir + "/groups.json"

// madeMu guards madePath, which both group and user resources update.
var madeMu sync.Mutex

// MadeGroups returns the GIDs of the groups that the agent created. A corrupt record counts as empty, so its groups are kept.
func MadeGroups(h *host.Host) (map[string]int, error) {
	made := make(map[string]int)
	err := conffile.LoadJSON(h, madePath, maxFile, &made)
	return made, err
}

// NoteGroup adds a group to the record of the groups that the agent created, or removes it from the record if ours is false.
func (r *Reader) NoteGroup(name string, ours bool) error {
	madeMu.Lock()
	defer madeMu.Unlock()
	made, err := MadeGroups(r.host)
	if err != nil {
		return err
	}
	delete(made, name)
	if ours {
		db, err := r.Load()
		if err != nil {
			return err
		}
		if g, ok := db.Group(name); ok {
			made[name] = g.GID
		}
	}
	return conffile.SaveJSON(r.host, madePath, made)
}

// AnyMember returns an account that belongs to the group, or "".
func (db *DB) AnyMember(g Group) string {
	if len(g.Members) > 0 {
		return g.Members[0]
	}
	return db.UserWithPrimaryGroup(g.GID, "")
}

// UserWithPrimaryGroup returns an account other than except whose primary group is gid, or "".
func (db *DB) UserWithPrimaryGroup(gid int, except string) string {
	for name, u := range db.users {
		if u.GID == gid && name != except {
			return name
		}
	}
	return ""
}
