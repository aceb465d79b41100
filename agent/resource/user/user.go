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
	after := []string{"package", owners.Resource}
	for _, g := range s.Pool.GetGroups() {
		if !g.Absent {
			after = append(after, "group/"+g.Name)
		}
	}
	for _, u := range s.Pool.GetUsers() {
		file, err := sudoers(u)
		a := &account{host: h, accounts: db, want: u, memberships: given, origins: origins, sudoers: file, sudoersErr: err,
			after: slices.Clone(after)}
		a.services = restarter
		for _, f := range s.Pool.GetFilesystems() {
			// A later mount would hide the home directory and its keys.
			if strings.HasPrefix(a.home()+"/", f.Path+"/") {
				a.after, a.homeOnDisk = append(a.after, "filesystem/"+f.Path), true
			}
		}
		list = append(list, a)
		listed[sudoersName(u.Name)] = true
	}
	strays := &resource.Strays{
		Host: h, Kind: "user", What: "sudo rules of accounts", Dirs: []string{sudoersDir}, Pattern: sudoersPrefix + "*", Listed: listed,
	}
	list = append(list, origins, strays, given)
	return slices.Concat(list, origins.unlisted(h, restarter), owners.New(s, h, db, origins.updateUID))
}

// account is the resource that manages one user account, with its groups, home directory, SSH keys and sudo rules.
type account struct {
	host        *host.Host
	accounts    *accounts.Reader
	want        *agentv1.User
	memberships *memberships
	origins     *origins
	services    serviceRestarter
	sudoers     conffile.File
	// sudoersErr is set if the sudo rules are invalid.
	sudoersErr error
	after      []string
	// homeOnDisk means that the home directory is on one of the pool's file systems.
	homeOnDisk bool
}

// Name implements converge.Resource.
func (a *account) Name() string { return "user/" + a.want.Name }

// After implements converge.Ordered. Packages provide groups, shells and sudo.
func (a *account) After() []string { return a.after }

// Regardless returns the entries of After whose failure does not block the account. Accounts and keys must be revoked even if
// installing packages fails, but an account with groups waits, because a package may have to create them. A failure on the pool's disks
// blocks the account only if its home directory is on one of them.
func (a *account) Regardless() (names []string) {
	if !a.homeOnDisk {
		names = append(names, owners.Resource)
	}
	hasGroups := a.want.Group != "" || len(a.want.Groups) > 0
	if a.want.Absent || !hasGroups {
		names = append(names, "package")
	}
	return names
}

// Triggers implements converge.Triggered.
func (a *account) Triggers() []converge.Trigger {
	files := []string{"/etc/passwd", "/etc/group", a.sudoers.Path}
	if !a.want.Absent && len(a.want.SshKeys) > 0 {
		files = append(files, a.home()+"/.ssh/authorized_keys")
	}
	return resource.OnFiles(files...)
}

// Check implements converge.Resource.
func (a *account) Check(context.Context) (converge.Diff, error) {
	if a.sudoersErr != nil {
		return converge.Diff{}, a.sudoersErr
	}
	db, err := a.accounts.Load()
	if err != nil {
		return converge.Diff{}, err
	}
	u, exists := db.User(a.want.Name)
	known, err := a.origins.of(u)
	if err != nil {
		return converge.Diff{}, err
	}
	diffs, err := a.compare(db, known)
	if err != nil {
		return converge.Diff{}, err
	}
	d, err := conffile.Check(a.host, &a.sudoers)
	if err != nil {
		return converge.Diff{}, err
	}
	diffs = append(diffs, d)
	if exists && !a.want.Absent {
		d, err := a.checkKeys(u, known)
		if err != nil {
			return converge.Diff{}, err
		}
		diffs = append(diffs, d)
	}
	return converge.Diff{Text: textdiff.Join(diffs...)}, nil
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
		return remove(ctx, a.host, db, u)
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
	if a.homeChanges(u) && (!isRealHome(u.Home) || !conffile.Exists(a.host, u.Home)) {
		return a.writeSudoers(ctx) // The old home has no keys to revoke.
	}
	if err := a.writeKeys(u, known); err != nil {
		return err
	}
	return a.writeSudoers(ctx)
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
		gid, err := owners.NewGID(a.host, g, false, 0)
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
	uid, err := owners.NewUID(a.host, a.want.Name, a.want.System, a.formerUID(db))
	if err != nil {
		return err
	}
	// Prefer the manifest's UID, then one that respects the reserved UIDs, then the owner of an existing home directory. With 0,
	// useradd chooses.
	uid = cmp.Or(int(a.want.Uid), uid, a.formerUID(db))
	gid, err := owners.NewGID(a.host, a.want.Name, a.want.System, uid)
	if err != nil {
		return err
	}
	// An existing group with the account's name becomes its primary group.
	_, hasOwnGroup := db.Group(a.want.Name)
	switch {
	case a.want.Group != "":
		args = append(args, "--gid", a.want.Group)
	case hasOwnGroup:
		args = append(args, "--gid", a.want.Name)
	// The account's own group needs a particular GID, which --user-group cannot set.
	case gid != 0:
		if err := a.addGroup(ctx, a.want.Name, gid); err != nil {
			return err
		}
		args = append(args, "--gid", a.want.Name)
	default:
		args = append(args, "--user-group")
	}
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
	return nil
}

// remove removes an account, and leaves its home directory.
func remove(ctx context.Context, h *host.Host, db *accounts.DB, u accounts.User) error {
	if u.UID == 0 {
		return errs.New(errs.Invalid, "cannot remove account %s: its UID is 0", u.Name).WithHint("remove it from users")
	}
	// --force removes an account with open sessions. It is unsafe if the group of the same name is another account's primary group,
	// which it would remove too (userdel(8)).
	args := []string{"--force", u.Name}
	if g, ok := db.Group(u.Name); ok && db.UserWithPrimaryGroup(g.GID, u.Name) != "" {
		args = args[1:]
	}
	if err := run(ctx, h, "userdel", args...); err != nil {
		return fmt.Errorf("cannot remove account %s: %w", u.Name, err)
	}
	return nil
}

func run(ctx context.Context, h *host.Host, path string, args ...string) error {
	_, err := command.Run(ctx, h, host.Command{Path: path, Args: args, Timeout: accountTimeout})
	return err
}
