package user

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/owners"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// defaultShell is the shell of new accounts.
	defaultShell = "/bin/bash"
	// accountTimeout bounds useradd and similar commands, which wait for locks.
	accountTimeout = 30 * time.Second
)

// Kind registers the package with the agent.
var Kind = resource.Kind{
	Name: "user", Field: "users", BeforeServices: true,
	New: New, Adopt: Adopt, Validate: validate, Proofs: proofs,
}

func validate(s *desired.State, v *desired.Validator) {
	inPasswd := func(name string) bool {
		return strings.HasPrefix(name, "/") && desired.IsWord(name) && !strings.Contains(name, ":")
	}
	for _, u := range s.Pool.Users {
		v.Each("user", desired.IsAccount, u.Name)
		v.Optional("shell or home directory", inPasswd, u.Shell, u.Home)
		v.Optional("home directory", desired.IsPath, u.Home)
		v.Optional("primary group", desired.IsAccount, u.Group)
		v.Each("group of user "+u.Name, desired.IsAccount, u.Groups...)
		v.Each("sudo command", func(command string) bool { return strings.HasPrefix(command, "/") && desired.IsLine(command) }, u.Sudo...)
		for _, key := range u.SshKeys {
			v.Require(key == "" || desired.IsLine(key), "ssh key of user %s is more than one line", u.Name)
		}
	}
}

// New returns a resource for each account, and those that revoke unlisted keys, sudo rules, memberships and accounts.
func New(s *desired.State, h *host.Host) []converge.Resource {
	var list []converge.Resource
	db := accounts.NewReader(h)
	listed := make(map[string]bool)
	given, origins := newMemberships(h, db, s.Pool.GetUsers()), newOrigins(h, db, s.Pool.GetUsers())
	restarter := serviceRestarter{host: h, pool: starts.Of(s, h)}
	given.services = restarter
	var removed []converge.Resource
	for _, u := range s.Pool.GetUsers() {
		file, err := sudoers(u)
		list = append(list, &account{
			host: h, accounts: db, pool: s.Pool, want: u, memberships: given, origins: origins, services: restarter, sudoers: file, sudoersErr: err,
		})
		if u.Absent {
			removed = append(removed, &remains{host: h, accounts: db, name: u.Name})
		}
		listed[sudoersName(u.Name)] = true
	}
	strays := &resource.Strays{
		Host: h, Kind: "user", What: "sudo rules of accounts", Dirs: []string{sudoersDir}, Pattern: sudoersPrefix + "*", Listed: listed,
	}
	list = append(list, origins, unlistedSudo{strays, db}, given)
	return slices.Concat(list, removed, origins.unlisted(h, restarter), owners.New(s, h, db, origins.updateUID))
}

// account is the resource that manages one user account, with its groups, home directory, SSH keys and sudo rules.
type account struct {
	host        *host.Host
	accounts    *accounts.Reader
	pool        *agentv1.PoolComponent
	want        *agentv1.User
	memberships *memberships
	origins     *origins
	services    serviceRestarter
	sudoers     conffile.File
	// sudoersErr is set if the sudo rules are invalid.
	sudoersErr error
}

// Name implements converge.Resource.
func (a *account) Name() string { return "user/" + a.want.Name }

// Check implements converge.Resource.
func (a *account) Check(context.Context) (converge.Change, error) {
	if a.sudoersErr != nil {
		return converge.Change{}, a.sudoersErr
	}
	db, err := a.accounts.Load()
	if err != nil {
		return converge.Change{}, err
	}
	u, exists := db.User(a.want.Name)
	known, err := a.origins.of(u)
	if err != nil {
		return converge.Change{}, err
	}
	diffs, err := a.compare(db, known)
	if err != nil {
		return converge.Change{}, err
	}
	d, err := conffile.Check(a.host, &a.sudoers)
	if err != nil {
		return converge.Change{}, err
	}
	diffs = append(diffs, d)
	if exists && !a.want.Absent {
		d, err := a.checkKeys(u, known)
		if err != nil {
			return converge.Change{}, err
		}
		diffs = append(diffs, d)
	}
	return converge.Change{Diff: textdiff.Join(diffs...), ApplyRest: a.applyRest, Interruptions: a.interruptions}, nil
}

// compare returns what differs in the databases, and whether the home directory is there.
func (a *account) compare(db *accounts.DB, known origin) ([]string, error) {
	u, exists := db.User(a.want.Name)
	switch {
	case a.want.Absent && exists:
		return []string{"account exists, wanted absent"}, nil
	case a.want.Absent:
		return nil, nil
	case !exists:
		return []string{"account is missing"}, nil
	case a.want.Uid != 0 && u.UID != int(a.want.Uid):
		return nil, errs.New(errs.Conflict, "cannot give account %s UID %d: it has %d", u.Name, a.want.Uid, u.UID).
			WithHint("existing files use the uid: change it with usermod(8), or remove uid from the manifest")
	}
	var diffs []string
	if shell := a.shell(known); shell != "" && u.Shell != shell {
		diffs = append(diffs, "shell is "+u.Shell+", wanted "+shell)
	}
	if a.homeChanges(u) {
		diffs = append(diffs, "home is "+u.Home+", wanted "+a.want.Home)
	}
	if !a.hasPrimaryGroup(db, u) {
		diffs = append(diffs, fmt.Sprintf("primary group has GID %d, wanted %s", u.GID, a.want.Group))
	}
	if missing := a.missingGroups(db, u); len(missing) > 0 {
		diffs = append(diffs, "not in groups "+strings.Join(missing, ", "))
	}
	if a.wantsHome(known) && isRealHome(u.Home) && !conffile.Exists(a.host, u.Home) {
		diffs = append(diffs, "home directory "+u.Home+" is missing")
	}
	return diffs, nil
}

// shell returns the desired shell, or "" to keep that of a pre-existing account.
func (a *account) shell(known origin) string {
	// Made means that the agent manages the whole account, including its defaults.
	if a.want.Shell == "" && known.Made {
		return defaultShell
	}
	return a.want.Shell
}

func (a *account) hasPrimaryGroup(db *accounts.DB, u accounts.User) bool {
	if a.want.Group == "" {
		return true
	}
	g, ok := db.Group(a.want.Group)
	return ok && g.GID == u.GID
}

func (a *account) missingGroups(db *accounts.DB, u accounts.User) []string {
	return slices.DeleteFunc(slices.Clone(a.want.Groups), func(g string) bool { return db.Belongs(u, g) })
}

// apply creates, changes or removes the account. It does not move the home directory of an existing account, which may require stopping
// services.
func (a *account) apply(ctx context.Context) error {
	if a.sudoersErr != nil {
		return a.sudoersErr
	}
	db, err := a.accounts.Load()
	if err != nil {
		return err
	}
	u, exists := db.User(a.want.Name)
	if a.want.Absent {
		// Remove the sudo rules first, so that they cannot outlive the account.
		if err := conffile.Apply(a.host, &a.sudoers); err != nil || !exists {
			return err
		}
		return remove(ctx, a.host, a.accounts, u)
	}
	known, err := a.origins.of(u)
	if err != nil {
		return err
	}
	if shell := a.shell(known); shell != "" && u.Shell != shell && !conffile.Exists(a.host, shell) {
		// A missing shell would lock the user out.
		return errs.New(errs.NotFound, "cannot give account %s the shell %s: there is no such program", a.want.Name, shell).
			WithHint("list the package that provides it under packages")
	}
	if err := a.makeGroups(ctx, db); err != nil {
		return err
	}
	// This record is stored only if the account is created. It names the home directory only if that is created too.
	made := origin{Made: true, Added: true}
	if exists {
		if known, err = a.recordOriginal(db, u, known); err == nil {
			err = a.modify(ctx, db, u, known)
		}
	} else {
		if home := a.home(); !conffile.Exists(a.host, home) {
			made.Home = home
		}
		err = a.add(ctx, db)
	}
	if err != nil {
		return err
	}
	if db, err = a.accounts.Load(); err != nil {
		return err
	}
	added := !exists
	if u, exists = db.User(a.want.Name); !exists {
		return errs.New(errs.Internal, "cannot add account %s: it is not in /etc/passwd afterwards", a.want.Name)
	}
	if added {
		known = made
		known.UID = u.UID
		if err := a.origins.set(u.Name, known); err != nil {
			return err
		}
	}
	// Create a new home directory before the account moves to it. Otherwise a managed file below it could create it, owned by root.
	future := u
	future.Home = a.home()
	if err := a.makeHome(future, known); err != nil {
		return err
	}
	// If the account is about to leave a home that does not exist, there are no keys to revoke.
	if !a.homeChanges(u) || isRealHome(u.Home) && conffile.Exists(a.host, u.Home) {
		if err := revokingKeys(ctx, a.host, u, func() error { return a.writeKeys(u, known) }); err != nil {
			return err
		}
	}
	return revokingSudo(ctx, a.host, u, func() error { return a.writeSudoers(ctx) })
}

func (a *account) makeGroups(ctx context.Context, db *accounts.DB) error {
	groups := a.want.Groups
	if a.want.Group != "" && !slices.Contains(groups, a.want.Group) {
		groups = append(slices.Clone(groups), a.want.Group)
	}
	for _, g := range groups {
		if _, ok := db.Group(g); ok {
			continue
		}
		gid, err := owners.ClaimGID(ctx, a.host, g, false, 0, 0)
		if err != nil {
			return err
		}
		if err := a.addGroup(ctx, g, gid); err != nil {
			return err
		}
		if err := a.accounts.NoteGroup(g, true); err != nil {
			return err
		}
	}
	return nil
}

// addGroup creates a group. If gid is 0, the system chooses the number.
func (a *account) addGroup(ctx context.Context, name string, gid int) error {
	args := []string{name}
	if gid != 0 {
		args = []string{"--gid", strconv.Itoa(gid), name}
	}
	if err := run(ctx, a.host, "groupadd", args...); err != nil {
		return fmt.Errorf("cannot add group %s: %w", name, err)
	}
	return nil
}

func (a *account) add(ctx context.Context, db *accounts.DB) error {
	home := "--create-home"
	if a.want.System {
		// System accounts get no files from /etc/skel. makeHome creates their directory if needed.
		home = "--no-create-home"
	}
	args := []string{home, "--shell", a.shell(origin{Made: true})}
	if len(a.want.Groups) > 0 {
		if err := a.memberships.recordGroups(a.want.Name, a.want.Groups); err != nil {
			return err
		}
		args = append(args, "--groups", strings.Join(a.want.Groups, ","))
	}
	uid, err := a.claimUID(ctx, db)
	if err != nil {
		return err
	}
	primary, err := a.primaryGroupOption(ctx, db, uid)
	if err != nil {
		return err
	}
	args = append(args, primary...)
	if uid != 0 {
		args = append(args, "--uid", strconv.Itoa(uid))
	}
	if a.want.System {
		args = append(args, "--system")
	}
	if a.want.Home != "" {
		args = append(args, "--home-dir", a.want.Home)
	}
	if err := run(ctx, a.host, "useradd", append(args, a.want.Name)...); err != nil {
		return fmt.Errorf("cannot add account %s: %w", a.want.Name, err)
	}
	return nil
}

// primaryGroupOption returns the arguments of useradd for a new account's primary group.
func (a *account) primaryGroupOption(ctx context.Context, db *accounts.DB, uid int) ([]string, error) {
	// An existing group with the account's name becomes its primary group.
	if _, hasOwn := db.Group(a.want.Name); hasOwn || a.want.Group != "" {
		return []string{"--gid", cmp.Or(a.want.Group, a.want.Name)}, nil
	}
	gid, err := owners.ClaimGID(ctx, a.host, a.want.Name, a.want.System, 0, uid)
	if err != nil || gid == 0 {
		return []string{"--user-group"}, err
	}
	// The account's own group needs a particular GID, which --user-group cannot set.
	return []string{"--gid", a.want.Name}, a.addGroup(ctx, a.want.Name, gid)
}

// recordOriginal records a pre-existing account's settings before their first change.
func (a *account) recordOriginal(db *accounts.DB, u accounts.User, known origin) (origin, error) {
	shell := a.shell(known)
	same := (shell == "" || u.Shell == shell) && !a.homeChanges(u) && a.hasPrimaryGroup(db, u)
	// There is nothing to record if the agent manages the whole account, has recorded it already, or is not changing it.
	if known.Made || known.Before != nil || same {
		return known, nil
	}
	known.Before = &originalSettings{Shell: u.Shell, Home: u.Home, GID: u.GID}
	return known, a.origins.set(u.Name, known)
}

func (a *account) modify(ctx context.Context, db *accounts.DB, u accounts.User, known origin) error {
	var args []string
	if shell := a.shell(known); shell != "" && u.Shell != shell {
		args = append(args, "--shell", shell)
	}
	if !a.hasPrimaryGroup(db, u) {
		args = append(args, "--gid", a.want.Group)
	}
	if missing := a.missingGroups(db, u); len(missing) > 0 {
		if err := a.memberships.recordGroups(a.want.Name, missing); err != nil {
			return err
		}
		args = append(args, "--append", "--groups", strings.Join(missing, ","))
	}
	if len(args) == 0 {
		return nil
	}
	if err := a.services.changeGroups(ctx, u, a.outdated(db, u), "usermod", append(args, a.want.Name)...); err != nil {
		return fmt.Errorf("cannot change account %s: %w", a.want.Name, err)
	}
	return a.endOutdatedLogins(ctx, db, u)
}

func run(ctx context.Context, h *host.Host, path string, args ...string) error {
	_, err := command.Run(ctx, h, host.Command{Path: path, Args: args, Timeout: accountTimeout})
	return err
}
