// Package accounts reads the machine's local accounts from passwd(5) and group(5). It reads the files directly instead of querying NSS,
// because the agent manages only the accounts in these files.
package accounts

import (
	"bytes"
	"iter"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// maxFile bounds each database: some ten thousand accounts.
const maxFile = 4 << 20

// DB is a snapshot of /etc/passwd and /etc/group.
type DB struct {
	users  map[string]User
	groups map[string]Group
}

// User is a line of passwd(5).
type User struct {
	Name        string
	UID, GID    int
	Home, Shell string
}

// RefusesLogin reports whether a shell only turns the user away.
func RefusesLogin(shell string) bool {
	return path.Base(shell) == "nologin" || path.Base(shell) == "false"
}

// Group is a line of group(5).
type Group struct {
	Name    string
	GID     int
	Members []string
}

// Reader reads /etc/passwd and /etc/group, and caches the parsed result until they change. It is safe for concurrent use.
type Reader struct {
	host *host.Host

	mu sync.Mutex
	// last was parsed from passwd and group.
	last          *DB
	passwd, group []byte
}

// NewReader returns a Reader of the machine's databases.
func NewReader(h *host.Host) *Reader { return &Reader{host: h} }

// Load returns the databases as they are now. A missing file counts as an empty one.
func (r *Reader) Load() (*DB, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	passwd, err := conffile.ReadOptional(r.host, "/etc/passwd", maxFile)
	if err != nil {
		return nil, err
	}
	group, err := conffile.ReadOptional(r.host, "/etc/group", maxFile)
	if err != nil {
		return nil, err
	}
	if r.last == nil || !bytes.Equal(passwd, r.passwd) || !bytes.Equal(group, r.group) {
		r.last, r.passwd, r.group = parse(string(passwd), string(group)), passwd, group
	}
	return r.last, nil
}

// parse skips invalid lines. The first entry for a name wins, as in getpwnam(3).
func parse(passwd, group string) *DB {
	db := &DB{users: make(map[string]User), groups: make(map[string]Group)}
	for line := range strings.Lines(passwd) {
		f := strings.Split(strings.TrimRight(line, "\n"), ":")
		if len(f) != 7 || f[0] == "" {
			continue
		}
		uid, err := strconv.ParseUint(f[2], 10, 31)
		gid, err2 := strconv.ParseUint(f[3], 10, 31)
		if _, dup := db.users[f[0]]; dup || err != nil || err2 != nil {
			continue
		}
		db.users[f[0]] = User{Name: f[0], UID: int(uid), GID: int(gid), Home: f[5], Shell: f[6]}
	}
	for line := range strings.Lines(group) {
		f := strings.Split(strings.TrimRight(line, "\n"), ":")
		if len(f) != 4 || f[0] == "" {
			continue
		}
		gid, err := strconv.ParseUint(f[2], 10, 31)
		if _, dup := db.groups[f[0]]; dup || err != nil {
			continue
		}
		db.groups[f[0]] = Group{Name: f[0], GID: int(gid), Members: strings.FieldsFunc(f[3], func(r rune) bool { return r == ',' })}
	}
	return db
}

// User returns an account.
func (db *DB) User(name string) (User, bool) {
	u, ok := db.users[name]
	return u, ok
}

// Users returns all accounts, in no order.
func (db *DB) Users() iter.Seq[User] { return maps.Values(db.users) }

// Group returns a group.
func (db *DB) Group(name string) (Group, bool) {
	g, ok := db.groups[name]
	return g, ok
}

// UID resolves a user name or a numeric ID, such as "999", which needs no account. Root is 0 even without a passwd file.
func (db *DB) UID(name string) (int, bool) {
	if u, ok := db.users[name]; ok {
		return u.UID, true
	}
	return unlistedID(name)
}

// GID resolves a group name or a numeric ID, such as "999", which needs no group. Root is 0 even without a group file.
func (db *DB) GID(name string) (int, bool) {
	if g, ok := db.groups[name]; ok {
		return g.GID, true
	}
	return unlistedID(name)
}

// unlistedID resolves the names that need no database entry: "root" and numeric IDs.
func unlistedID(name string) (int, bool) {
	if !desired.IsID(name) {
		return 0, name == "root"
	}
	id, err := strconv.Atoi(name)
	return id, err == nil
}

// Belongs reports whether the group is the user's primary group or a supplementary one.
func (db *DB) Belongs(u User, group string) bool {
	g, ok := db.groups[group]
	return ok && (g.GID == u.GID || slices.Contains(g.Members, u.Name))
}

// GroupsOf returns the groups that a user belongs to, in no order.
func (db *DB) GroupsOf(u User) (names []string) {
	for name := range db.groups {
		if db.Belongs(u, name) {
			names = append(names, name)
		}
	}
	return names
}
