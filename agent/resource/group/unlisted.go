package group

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// unlisted is the resource that removes groups that the agent created, once the manifest does not mention them and no account uses
// them.
type unlisted struct {
	group
	listed map[string]bool
}

func newUnlisted(g group, pool *agentv1.PoolComponent) *unlisted {
	l := &unlisted{group: g, listed: make(map[string]bool)}
	for _, g := range pool.GetGroups() {
		l.listed[g.Name] = true
	}
	for _, u := range pool.GetUsers() {
		l.listed[u.Name], l.listed[u.Group] = true, true
		for _, name := range u.Groups {
			l.listed[name] = true
		}
	}
	for _, f := range pool.GetFiles() {
		l.listed[f.Group] = true
	}
	for _, d := range pool.GetDownloads() {
		l.listed[d.Group] = true
	}
	for _, c := range pool.GetCertificates() {
		l.listed[c.Group] = true
	}
	return l
}

// Name implements converge.Resource.
func (l *unlisted) Name() string { return "account/groups" }

// Traits implements converge.Resource. A group is removed after everything that may use it.
func (*unlisted) Traits() converge.Traits {
	return converge.Traits{After: []string{"account", "user", "file", "download", "service"}, WaitsForAll: true}
}

// removableGroups returns the sorted names of the groups to remove. It skips a group whose GID has changed since the agent created it.
func (l *unlisted) removableGroups() ([]string, error) {
	made, err := accounts.MadeGroups(l.host)
	if err != nil || len(made) == 0 {
		return nil, err
	}
	db, err := l.accounts.Load()
	if err != nil {
		return nil, err
	}
	var names []string
	for _, name := range slices.Sorted(maps.Keys(made)) {
		g, exists := db.Group(name)
		createdByAgent := exists && g.GID == made[name]
		if createdByAgent && !l.listed[name] && db.AnyMember(g) == "" {
			names = append(names, name)
		}
	}
	return names, nil
}

// Check implements converge.Resource.
func (l *unlisted) Check(context.Context) (converge.Change, error) {
	names, err := l.removableGroups()
	if err != nil || len(names) == 0 {
		return converge.Change{}, err
	}
	return converge.Change{Diff: "groups that are not listed any more: " + strings.Join(names, ", ")}, nil
}

// Apply implements converge.Resource.
func (l *unlisted) Apply(ctx context.Context) error {
	names, err := l.removableGroups()
	for _, name := range names {
		// A group that a package has taken over stays, and is only forgotten.
		if accounts.PackageClaims(l.host, name) == "" {
			if err := l.remove(ctx, name); err != nil {
				return err
			}
		}
		if err := l.accounts.NoteGroup(name, false); err != nil {
			return err
		}
	}
	return err
}
