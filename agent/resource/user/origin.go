package user

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const originsPath = conffile.StateDir + "/accounts.json"

// origin records where an account and its keys came from.
type origin struct {
	// UID distinguishes the account from a later one with the same name.
	UID int `json:"uid"`
	// Made means that the agent manages the whole account, including its defaults.
	Made bool `json:"made,omitempty"`
	// Keys are the lines of authorized_keys(5) that we wrote.
	Keys []string `json:"keys,omitempty"`
	// Sole means that the agent has made authorized_keys the account's only file of keys, and keeps it so. Without it a second file stays
	// until the account changes, so that upgrading the agent locks nobody out.
	Sole bool `json:"sole,omitempty"`
	// Added means that the agent is known to have created the account. Made alone does not show that, because Adopt also sets it for
	// accounts that an older agent probably created. Only an account with Added is deleted when it leaves the manifest.
	Added bool `json:"added,omitempty"`
	// Home is the directory that was created with the account, if any.
	Home string `json:"home,omitempty"`
	// Before is set once the agent has changed a pre-existing account.
	Before *originalSettings `json:"before,omitempty"`
}

// originalSettings holds an account's original settings.
type originalSettings struct {
	Shell string `json:"shell"`
	Home  string `json:"home"`
	GID   int    `json:"gid"`
}

// origins tracks the origin record of every account. As a resource, it immediately removes the keys that the agent wrote from
// accounts that are no longer listed. Other keys stay.
type origins struct {
	records  recordFile[origin]
	accounts *accounts.Reader
	listed   map[string]bool
	mu       sync.Mutex
}

func newOrigins(h *host.Host, db *accounts.Reader, users []*agentv1.User) *origins {
	o := &origins{records: recordFile[origin]{host: h, path: originsPath}, accounts: db, listed: make(map[string]bool)}
	for _, u := range users {
		o.listed[u.Name] = true
	}
	return o
}

// of returns an account's origin.
func (o *origins) of(u accounts.User) (origin, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	noted, err := o.records.view()
	// A record with another UID belongs to an earlier account of the same name.
	if known := noted[u.Name]; known.UID == u.UID {
		return known, err
	}
	return origin{UID: u.UID}, err
}

// set stores an account's origin, unless it is unchanged.
func (o *origins) set(name string, known origin) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	noted, err := o.records.load()
	if err != nil {
		return err
	}
	was, ok := noted[name]
	sameAccount := ok && was.UID == known.UID
	sameOrigin := was.Made == known.Made && was.Sole == known.Sole && was.Before == known.Before
	if sameAccount && sameOrigin && slices.Equal(was.Keys, known.Keys) {
		return nil
	}
	noted[name] = known
	return o.records.save(noted)
}

// updateUID updates the record of an account that was renumbered, so that it still matches the account.
func (o *origins) updateUID(name string, uid int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	noted, err := o.records.load()
	known, ok := noted[name]
	if err != nil || !ok {
		return err
	}
	known.UID = uid
	noted[name] = known
	return o.records.save(noted)
}

func (o *origins) forget(name string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	noted, err := o.records.load()
	if err != nil {
		return err
	}
	delete(noted, name)
	return o.records.save(noted)
}

// Name implements converge.Resource.
func (o *origins) Name() string { return "user/left" }

// Traits implements converge.Resource.
func (*origins) Traits() converge.Traits { return converge.Traits{} }

// withStaleKeys returns the sorted names of unlisted accounts that still have managed keys.
func (o *origins) withStaleKeys(db *accounts.DB, noted map[string]origin) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(noted)), func(name string) bool {
		u, ok := db.User(name)
		sameAccount := ok && u.UID == noted[name].UID
		hasManagedKeys := len(noted[name].Keys) > 0 && isRealHome(u.Home)
		return o.listed[name] || !sameAccount || !hasManagedKeys
	})
}

// Check implements converge.Resource.
func (o *origins) Check(context.Context) (converge.Change, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	noted, err := o.records.view()
	if err != nil {
		return converge.Change{}, err
	}
	db, err := o.accounts.Load()
	if err != nil {
		return converge.Change{}, err
	}
	if names := o.withStaleKeys(db, noted); len(names) > 0 {
		return converge.Change{Diff: "ssh keys of accounts that are not listed: " + strings.Join(names, ", ")}, nil
	}
	return converge.Change{}, nil
}

// Apply implements converge.Resource. A failure in one home directory does not delay the revocation of other accounts' keys.
func (o *origins) Apply(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	noted, err := o.records.load()
	if err != nil {
		return err
	}
	db, err := o.accounts.Load()
	if err != nil {
		return err
	}
	var failed error
	for _, name := range o.withStaleKeys(db, noted) {
		u, _ := db.User(name)
		known := noted[name]
		f, err := mergedKeysFile(o.records.host, u, nil, known.Keys)
		if err == nil {
			err = revokingKeys(ctx, o.records.host, u, func() error { return conffile.Apply(o.records.host, f) })
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("cannot revoke the ssh keys of %s: %w", name, err))
			continue
		}
		known.Keys = nil
		noted[name] = known
	}
	// Drop the records of accounts that are gone, were recreated with another UID, or have nothing that the agent must undo.
	maps.DeleteFunc(noted, func(name string, known origin) bool {
		u, ok := db.User(name)
		nothingToTrack := !known.Made && len(known.Keys) == 0 && known.Before == nil
		return !ok || u.UID != known.UID || nothingToTrack
	})
	return errors.Join(failed, o.records.save(noted))
}

// Adopt creates the origin records, once, after an upgrade from an agent that kept none. Such an agent allowed only the manifest's SSH
// keys, so an account of s is assumed to be managed if it has exactly those keys. On a new machine s is nil.
func Adopt(s *desired.State, h *host.Host) error {
	if conffile.Exists(h, originsPath) {
		return nil
	}
	db, err := accounts.NewReader(h).Load()
	if err != nil {
		return err
	}
	noted := make(map[string]origin)
	if s != nil {
		for _, want := range s.Pool.GetUsers() {
			u, ok := db.User(want.Name)
			if !ok || want.Absent || !isRealHome(u.Home) {
				continue
			}
			f := exclusiveKeysFile(u, want.SshKeys)
			if d, err := conffile.Check(h, f); err == nil && d == "" {
				noted[u.Name] = origin{UID: u.UID, Made: u.UID >= accounts.FirstRegularID, Keys: trimKeys(want.SshKeys)}
			}
		}
	}
	return newOrigins(h, nil, nil).records.save(noted)
}
