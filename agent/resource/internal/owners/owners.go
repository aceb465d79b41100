package owners

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Resource is the name of the resource that renumbers accounts. Its kind is "filesystem", so every resource that waits for the file
// systems waits for it too.
const Resource = "filesystem/owners"

// machine contains the fields that the matcher and recorder resources share.
type machine struct {
	host     *host.Host
	accounts *accounts.Reader
	pool     *agentv1.PoolComponent
	// mounts are the pool's file systems that store owners.
	mounts []string
}

// New returns the resources that keep UIDs and GIDs stable when disks pass to a replacement machine. They are needed if the pool has
// file systems or explicit IDs. They call onUIDChange, perhaps more than once, for each account that gets another UID.
func New(s *desired.State, h *host.Host, db *accounts.Reader, onUIDChange func(name string, uid int) error) []converge.Resource {
	m := &machine{host: h, accounts: db, pool: s.Pool}
	for _, f := range s.Pool.GetFilesystems() {
		if f.Type != "vfat" && !s.Machine.GetSharedKernel() {
			m.mounts = append(m.mounts, f.Path)
		}
	}
	hasUID := slices.ContainsFunc(s.Pool.GetUsers(), func(u *agentv1.User) bool { return u.Uid != 0 })
	hasGID := slices.ContainsFunc(s.Pool.GetGroups(), func(g *agentv1.Group) bool { return g.Gid != 0 })
	switch {
	case len(m.mounts) > 0:
		return []converge.Resource{matcher{m, onUIDChange}, recorder{m}}
	case hasUID, hasGID, conffile.Exists(h, statePath):
		return []converge.Resource{matcher{m, onUIDChange}}
	}
	return nil
}

// filesystems returns the names of the resources that mount the disks.
func (m *machine) filesystems() (names []string) {
	for _, mount := range m.mounts {
		names = append(names, "filesystem/"+mount)
	}
	return names
}

// manifestIDs returns the accounts and groups that the manifest creates, with 0 where it specifies no ID.
func (m *machine) manifestIDs() accounts.IDs {
	ids := accounts.NewIDs()
	for _, u := range m.pool.GetUsers() {
		if u.Absent {
			continue
		}
		ids.Users[u.Name] = int(u.Uid)
		for _, group := range append([]string{u.Name, u.Group}, u.Groups...) {
			ids.Groups[group] = 0
		}
	}
	for _, g := range m.pool.GetGroups() {
		if !g.Absent {
			ids.Groups[g.Name] = int(g.Gid)
		}
	}
	return ids
}

// matcher is the resource that renumbers the machine's accounts to match the manifest and the IDs that the previous machine recorded on
// the disks.
type matcher struct {
	*machine
	onUIDChange func(name string, uid int) error
}

// Name implements converge.Resource.
func (matcher) Name() string { return Resource }

// Traits implements converge.Resource.
func (m matcher) Traits() converge.Traits {
	return converge.Traits{After: append(m.filesystems(), "package"), Baseline: m.baseline}
}

// baseline records what may be renumbered: everything during the machine's first boot, and later the names that it lacks.
func (m matcher) baseline() error {
	s, err := loadState(m.host)
	if err != nil {
		return err
	}
	db, err := m.accounts.Load()
	if err != nil {
		return err
	}
	isNew, fresh := conffile.Exists(m.host, cloudinit.FirstBootPath), accounts.NewIDs()
	for _, kind := range []idKind{uids, gids} {
		present := kind.of(db.IDs())
		for name, id := range kind.of(m.manifestIDs()) {
			if id != 0 && present[name] != id && (present[name] == 0 || kind.of(s.Fresh)[name] != 0) {
				kind.of(fresh)[name] = id
			}
		}
	}
	if !isNew && maps.Equal(fresh.Users, s.Fresh.Users) && maps.Equal(fresh.Groups, s.Fresh.Groups) {
		return nil
	}
	s.New, s.Fresh = s.New || isNew, fresh
	return conffile.SaveJSON(m.host, statePath, s)
}

// hasOtherID reports whether one of the names exists with another ID than the given one.
func (m matcher) hasOtherID(wanted accounts.IDs) (bool, error) {
	db, err := m.accounts.Load()
	if err != nil {
		return false, err
	}
	for name, uid := range wanted.Users {
		if u, _ := db.User(name); u.UID != 0 && u.UID != uid {
			return true, nil
		}
	}
	for name, gid := range wanted.Groups {
		if g, _ := db.Group(name); g.GID != 0 && g.GID != gid {
			return true, nil
		}
	}
	return false, nil
}

// Check implements converge.Resource.
func (m matcher) Check(context.Context) (converge.Change, error) {
	due := converge.Change{Diff: "the accounts have yet to get the IDs that the manifest and the disks expect", Routine: true}
	s, err := loadState(m.host)
	if err != nil || s.New || s.Unfinished != nil {
		return due, err
	}
	if differs, err := m.hasOtherID(s.Fresh); err != nil || differs {
		return due, err
	}
	for _, mount := range m.mounts {
		if slices.Contains(s.Adopted, mount) {
			continue
		}
		if record, err := readRecord(m.host, mount); err != nil || record != "" {
			return due, err
		}
	}
	return converge.Change{}, nil
}

// Apply implements converge.Resource.
func (m matcher) Apply(ctx context.Context) error {
	s, err := loadState(m.host)
	if err != nil {
		return err
	}
	if s.Unfinished == nil {
		if err := m.plan(ctx, &s); err != nil {
			return err
		}
	}
	if s.Unfinished != nil {
		if err := conffile.SaveJSON(m.host, statePath, s); err != nil {
			return err
		}
		if err := m.renumber(ctx, s.Unfinished); err != nil {
			return err
		}
	}
	s.New, s.Unfinished = false, nil
	return conffile.SaveJSON(m.host, statePath, s)
}

// plan stores the required IDs in s.Reserved, and the renumbering that they need, if any, in s.Unfinished. It changes nothing on the
// machine.
func (m matcher) plan(ctx context.Context, s *state) error {
	db, err := m.accounts.Load()
	if err != nil {
		return err
	}
	// The disks are scanned lazily. A failed scan cancels the context with its error.
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	disks, err := m.disks(ctx, fail)
	if err != nil {
		return err
	}
	s.adopt(m.mounts)
	s.Reserved = accounts.NewIDs()
	changes := changes{}
	for _, kind := range []idKind{uids, gids} {
		present := kind.of(db.IDs())
		wanted, err := wantedNumbers(kind, present, kind.of(m.manifestIDs()), disks)
		if err != nil {
			return err
		}
		maps.Copy(kind.of(s.Reserved), wanted)
		// The disks may have files of accounts that an earlier machine removed.
		for _, d := range disks {
			for name, id := range kind.of(d.recorded) {
				if accounts.IsPlaceholder(name) && !present.Has(id) && !wanted.Has(id) {
					kind.of(s.Reserved)[name] = id
				}
			}
		}
		changes[kind] = changedNumbers(kind, present, wanted, disks)
		for _, name := range present.Names() {
			if id := changes[kind][present[name]]; id != 0 && !s.New && kind.of(s.Fresh)[name] == 0 {
				return errs.New(errs.Conflict, "cannot keep the owners of files: %s needs %s %d, but has %d on a machine that is already in use",
					name, kind, id, present[name]).
					WithHint("run `provisionr machine replace`, or change the number with usermod(8) or groupmod(8)")
			}
		}
	}
	if len(changes[uids])+len(changes[gids]) > 0 {
		s.Unfinished, err = m.prepare(ctx, db, changes)
	}
	return errors.Join(err, context.Cause(ctx))
}

// disks returns the file systems that have a record of IDs. Each is scanned on the first call of its hasFiles, and a failed scan calls
// fail.
func (m matcher) disks(ctx context.Context, fail func(error)) (disks []*disk, err error) {
	for _, mount := range m.mounts {
		record, err := readRecord(m.host, mount)
		if err != nil {
			return nil, err
		}
		if record == "" {
			continue
		}
		search := sync.OnceValue(func() map[idKind]map[int]bool {
			used := map[idKind]map[int]bool{uids: {}, gids: {}}
			err := m.walk(ctx, mount, func(_ string, st *syscall.Stat_t) { used[uids][int(st.Uid)], used[gids][int(st.Gid)] = true, true })
			if err != nil {
				fail(err)
			}
			return used
		})
		disks = append(disks, &disk{mount, decode(record), func(kind idKind, id int) bool { return search()[kind][id] }})
	}
	return disks, nil
}
