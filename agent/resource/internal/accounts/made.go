package accounts

import (
	"encoding/json"
	"errors"
	"io/fs"
	"sync"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// madePath stores the GIDs of the groups that the agent created, by name.
const madePath = conffile.StateDir + "/groups.json"

// making guards madePath, which both group and user resources update.
var making sync.Mutex

// MadeGroups returns the GIDs of the groups that the agent created. A corrupt record counts as empty, so its groups are kept.
func MadeGroups(h *host.Host) (map[string]int, error) {
	b, err := conffile.Read(h, madePath, maxFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	made := make(map[string]int)
	if json.Unmarshal(b, &made) != nil || made == nil {
		made = make(map[string]int)
	}
	return made, nil
}

// NoteGroup records whether the agent manages a group.
func (r *Reader) NoteGroup(name string, ours bool) error {
	making.Lock()
	defer making.Unlock()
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
	b, err := json.Marshal(made)
	if err != nil {
		return err
	}
	return conffile.Apply(r.host, &conffile.File{Path: madePath, Content: append(b, '\n'), Mode: 0o600})
}

// Uses returns an account that belongs to the group, or "".
func (db *DB) Uses(g Group) string {
	if len(g.Members) > 0 {
		return g.Members[0]
	}
	return db.FirstOf(g.GID, "")
}
