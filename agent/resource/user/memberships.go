package user

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// grantedPath records the groups that the agent added each account to.
const grantedPath = conffile.StateDir + "/memberships.json"

// memberships revokes the group memberships that the agent granted and the manifest no longer lists. It leaves all others.
type memberships struct {
	records  recordFile[[]string]
	accounts *accounts.Reader
	services serviceRestarter
	wanted   map[string][]string
	mu       sync.Mutex
}

func newMemberships(h *host.Host, db *accounts.Reader, users []*agentv1.User) *memberships {
	m := &memberships{records: recordFile[[]string]{host: h, path: grantedPath}, accounts: db, wanted: make(map[string][]string)}
	for _, u := range users {
		if !u.Absent {
			m.wanted[u.Name] = append(slices.Clone(u.Groups), u.Group)
		}
	}
	return m
}

// Name implements converge.Resource.
func (m *memberships) Name() string { return "user/memberships" }

// Traits implements converge.Resource.
func (*memberships) Traits() converge.Traits {
	return converge.Traits{Triggers: resource.OnFiles("/etc/group")}
}

// recordGroups records memberships before they are granted.
func (m *memberships) recordGroups(user string, groups []string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	given, err := m.records.load()
	if err != nil {
		return err
	}
	for _, g := range groups {
		if !slices.Contains(given[user], g) {
			given[user] = append(given[user], g)
		}
	}
	return m.records.save(given)
}

// read returns the accounts and, for each, the memberships that were granted and those to revoke. The caller holds the lock.
func (m *memberships) read() (db *accounts.DB, given, stale map[string][]string, err error) {
	if given, err = m.records.load(); err != nil {
		return nil, nil, nil, err
	}
	if db, err = m.accounts.Load(); err != nil {
		return nil, nil, nil, err
	}
	stale = make(map[string][]string)
	for user, groups := range given {
		for _, name := range groups {
			if g, ok := db.Group(name); ok && !slices.Contains(m.wanted[user], name) && slices.Contains(g.Members, user) {
				stale[user] = append(stale[user], name)
			}
		}
	}
	return db, given, stale, nil
}

// Check implements converge.Resource.
func (m *memberships) Check(context.Context) (converge.Change, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, _, stale, err := m.read()
	var lines []string
	for _, user := range slices.Sorted(maps.Keys(stale)) {
		lines = append(lines, "account "+user+" is in groups that are not listed: "+strings.Join(stale[user], ", "))
	}
	return converge.Change{Diff: textdiff.Join(lines...), ApplyRest: m.applyRest, Interruptions: m.interruptions}, err
}

// Apply implements converge.Resource.
func (m *memberships) Apply(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	db, given, stale, err := m.read()
	if err != nil {
		return err
	}
	for _, user := range slices.Sorted(maps.Keys(stale)) {
		u, _ := db.User(user)
		for _, g := range stale[user] {
			if err := m.services.changeGroups(ctx, u, inGroup(db, g), "gpasswd", "--delete", user, g); err != nil {
				return fmt.Errorf("cannot remove account %s from group %s: %w", user, g, err)
			}
			if left, _ := db.Group(g); left.GID != u.GID {
				if err := endWithGroup(ctx, m.records.host, u, left.GID); err != nil {
					return err
				}
			}
		}
	}
	for user := range given {
		given[user] = slices.DeleteFunc(given[user], func(g string) bool { return !slices.Contains(m.wanted[user], g) })
		if len(given[user]) == 0 {
			delete(given, user)
		}
	}
	return m.records.save(given)
}
