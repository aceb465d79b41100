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

// givenPath records the groups that the agent added each account to.
const givenPath = conffile.StateDir + "/memberships.json"

// memberships revokes the group memberships that the agent granted and the manifest no longer lists. It leaves all others.
type memberships struct {
	host     *host.Host
	notes    notes[[]string]
	accounts *accounts.Reader
	services services
	wanted   map[string][]string
	mu       sync.Mutex
}

func newMemberships(h *host.Host, db *accounts.Reader, users []*agentv1.User) *memberships {
	m := &memberships{host: h, notes: notes[[]string]{host: h, path: givenPath}, accounts: db, wanted: make(map[string][]string)}
	for _, u := range users {
		if !u.Absent {
			m.wanted[u.Name] = append(slices.Clone(u.Groups), u.Group)
		}
	}
	return m
}

// Name implements converge.Resource.
func (m *memberships) Name() string { return "user/memberships" }

// Triggers implements converge.Triggered.
func (m *memberships) Triggers() []converge.Trigger { return resource.OnFiles("/etc/group") }

// recordGroups records memberships before they are granted.
func (m *memberships) recordGroups(user string, groups []string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	given, err := m.notes.load()
	if err != nil {
		return err
	}
	for _, g := range groups {
		if !slices.Contains(given[user], g) {
			given[user] = append(given[user], g)
		}
	}
	return m.notes.save(given)
}

// stale returns the memberships to revoke, by account.
func (m *memberships) stale(given map[string][]string) (map[string][]string, error) {
	db, err := m.accounts.Load()
	if err != nil {
		return nil, err
	}
	stale := make(map[string][]string)
	for user, groups := range given {
		for _, name := range groups {
			if g, ok := db.Group(name); ok && !slices.Contains(m.wanted[user], name) && slices.Contains(g.Members, user) {
				stale[user] = append(stale[user], name)
			}
		}
	}
	return stale, nil
}

// Check implements converge.Resource.
func (m *memberships) Check(context.Context) (converge.Diff, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	given, err := m.notes.load()
	if err != nil {
		return converge.Diff{}, err
	}
	stale, err := m.stale(given)
	var lines []string
	for _, user := range slices.Sorted(maps.Keys(stale)) {
		lines = append(lines, "account "+user+" is in groups that are not listed: "+strings.Join(stale[user], ", "))
	}
	return converge.Diff{Text: textdiff.Join(lines...)}, err
}

// Apply implements converge.Resource.
func (m *memberships) Apply(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	given, err := m.notes.load()
	if err != nil {
		return err
	}
	stale, err := m.stale(given)
	if err != nil {
		return err
	}
	db, err := m.accounts.Load()
	if err != nil {
		return err
	}
	for _, user := range slices.Sorted(maps.Keys(stale)) {
		u, _ := db.User(user)
		for _, g := range stale[user] {
			if err := m.services.change(ctx, u, inGroup(db, g), "gpasswd", "--delete", user, g); err != nil {
				return fmt.Errorf("cannot remove account %s from group %s: %w", user, g, err)
			}
		}
	}
	for user := range given {
		given[user] = slices.DeleteFunc(given[user], func(g string) bool { return !slices.Contains(m.wanted[user], g) })
		if len(given[user]) == 0 {
			delete(given, user)
		}
	}
	return m.notes.save(given)
}
