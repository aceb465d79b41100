package accounts

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// placeholderPrefix and a number are the name of a placeholder: a locked account or an empty group that holds the ID of a removed one.
	// Files and processes have their owners by number, and every program that allocates IDs passes over those in the databases.
	placeholderPrefix = "removed-"
	retiredPath       = conffile.StateDir + "/retired.json"
	commandTimeout    = 30 * time.Second
)

// retiredMu guards retiredPath, which both group and user resources update.
var retiredMu sync.Mutex

// Retired records the accounts and groups that the agent has removed, by name, so that they can get their IDs back.
type Retired struct {
	Users  map[string]User `json:"users"`
	Groups Numbers         `json:"groups"`
}

// IsPlaceholder reports whether an account or group only holds the ID of a removed one.
func IsPlaceholder(name string) bool {
	id, ok := strings.CutPrefix(name, placeholderPrefix)
	return ok && id != "" && strings.Trim(id, "0123456789") == ""
}

func placeholder(id int) string { return placeholderPrefix + strconv.Itoa(id) }

// isAllocated reports whether an ID is in a range from which useradd(8) chooses.
func isAllocated(id int) bool { return id >= firstSystemID && id <= LastRegularID }

// Holder returns an account or group that has the ID and is neither a placeholder nor except, or "".
func (n Numbers) Holder(id int, except string) string {
	for name, other := range n {
		if other == id && name != except && !IsPlaceholder(name) {
			return name
		}
	}
	return ""
}

// Retired returns the removed accounts and groups whose IDs no other has got since.
func (r *Reader) Retired() (Retired, error) {
	retired := Retired{Users: map[string]User{}, Groups: Numbers{}}
	db, err := r.Load()
	if err == nil {
		err = conffile.LoadJSON(r.host, retiredPath, maxFile, &retired)
	}
	if err != nil {
		return retired, err
	}
	ids := db.IDs()
	for name, u := range retired.Users {
		if ids.Users.Holder(u.UID, name) != "" {
			delete(retired.Users, name)
		}
	}
	for name, gid := range retired.Groups {
		if ids.Groups.Holder(gid, name) != "" {
			delete(retired.Groups, name)
		}
	}
	return retired, nil
}

// note changes the record, and returns the databases as they are now.
func (r *Reader) note(change func(*Retired)) (*DB, error) {
	retiredMu.Lock()
	defer retiredMu.Unlock()
	retired, err := r.Retired()
	if err != nil {
		return nil, err
	}
	change(&retired)
	if err := conffile.SaveJSON(r.host, retiredPath, retired); err != nil {
		return nil, err
	}
	return r.Load()
}

// RetireUser gives the UID of an account that is about to be removed to a placeholder.
func (r *Reader) RetireUser(ctx context.Context, u User) error {
	db, err := r.note(func(retired *Retired) { retired.Users[u.Name] = u })
	if err != nil || !isAllocated(u.UID) {
		return err
	}
	if _, exists := db.User(placeholder(u.UID)); exists {
		return nil
	}
	// With --system, it gets neither a mailbox nor subordinate IDs.
	return r.run(ctx, "useradd", "--system", "--non-unique", "--uid", strconv.Itoa(u.UID), "--no-user-group", "--no-create-home",
		"--home-dir", "/nonexistent", "--shell", "/bin/false", "--expiredate", "1970-01-02", placeholder(u.UID))
}

// RetireGroup gives the GID of a removed group to a placeholder.
func (r *Reader) RetireGroup(ctx context.Context, g Group) error {
	db, err := r.note(func(retired *Retired) { retired.Groups[g.Name] = g.GID })
	if err != nil || !isAllocated(g.GID) || db.IDs().Groups.Has(g.GID) {
		return err
	}
	return r.run(ctx, "groupadd", "--gid", strconv.Itoa(g.GID), placeholder(g.GID))
}

// ReleaseUID removes the placeholder of a UID, if there is one.
func (r *Reader) ReleaseUID(ctx context.Context, uid int) error {
	db, err := r.Load()
	if err != nil || db.users[placeholder(uid)].Name == "" {
		return err
	}
	return r.run(ctx, "userdel", "--force", placeholder(uid))
}

// ReleaseGID removes the placeholder of a GID, if there is one.
func (r *Reader) ReleaseGID(ctx context.Context, gid int) error {
	db, err := r.Load()
	if err != nil || db.groups[placeholder(gid)].Name == "" {
		return err
	}
	return r.run(ctx, "groupdel", placeholder(gid))
}

func (r *Reader) run(ctx context.Context, program string, args ...string) error {
	if _, err := command.Run(ctx, r.host, host.Command{Path: program, Args: args, Timeout: commandTimeout}); err != nil {
		return fmt.Errorf("cannot change the placeholder %s: %w", args[len(args)-1], err)
	}
	return nil
}
