package owners

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/proc"
	"github.com/provisionr/provisionr/cloudinit"
)

const (
	passwdPath = "/etc/passwd"
	groupPath  = "/etc/group"
	// lockPath is the lock of lckpwdf(3).
	lockPath = "/etc/.pwd.lock"
	// commandTimeout allows enough time to sync the file systems or to restart daemons.
	commandTimeout = 5 * time.Minute
)

// changes maps old numbers to new ones.
type changes map[idKind]map[int]int

func (c changes) apply(o host.Owner) host.Owner {
	return host.Owner{UID: cmp.Or(c[uids][o.UID], o.UID), GID: cmp.Or(c[gids][o.GID], o.GID)}
}

// renumbering is a saved plan to change UIDs and GIDs. It lists the final IDs instead of a mapping from old to new, so that it is
// idempotent even if two accounts swap their IDs.
type renumbering struct {
	// Users has the UID and primary GID of each account that changes, and Groups the GID of each group.
	Users  map[string][]int `json:"users"`
	Groups map[string][]int `json:"groups"`
	Files  []ownerChange    `json:"files"`
	// Units lists the systemd units that run under an old ID and need a restart. On a new machine, they are daemons of the operating
	// system.
	Units []string `json:"units"`
}

// prepare builds a renumbering from the accounts, groups, running units and files that use one of the old IDs.
func (m matcher) prepare(ctx context.Context, db *accounts.DB, c changes) (*renumbering, error) {
	r, ids := &renumbering{Users: map[string][]int{}, Groups: map[string][]int{}}, db.IDs()
	for name := range ids.Users {
		u, _ := db.User(name)
		from := host.Owner{UID: u.UID, GID: u.GID}
		if to := c.apply(from); to != from {
			r.Users[name] = []int{to.UID, to.GID}
		}
	}
	for name, gid := range ids.Groups {
		if to := c[gids][gid]; to != 0 {
			r.Groups[name] = []int{to}
		}
	}
	pids, err := proc.All(m.host)
	if err != nil {
		return nil, err
	}
	for _, pid := range pids {
		status := proc.StatusOf(m.host, pid)
		oldUID := slices.ContainsFunc(status.IDs("Uid"), func(id int) bool { return c[uids][id] != 0 })
		oldGID := slices.ContainsFunc(append(status.IDs("Gid"), status.IDs("Groups")...), func(id int) bool { return c[gids][id] != 0 })
		if !oldUID && !oldGID {
			continue
		}
		if unit := proc.Unit(m.host, pid); unit != "" && unit != cloudinit.AgentUnit && !slices.Contains(r.Units, unit) {
			r.Units = append(r.Units, unit)
		}
	}
	r.Files, err = m.affectedFiles(ctx, c)
	return r, err
}

// renumber executes a renumbering, or completes an interrupted one.
func (m matcher) renumber(ctx context.Context, r *renumbering) error {
	if err := errors.Join(setNumbers(m.host, groupPath, r.Groups), setNumbers(m.host, passwdPath, r.Users)); err != nil {
		return fmt.Errorf("cannot renumber accounts: %w", err)
	}
	if err := m.updateAgentRecords(r); err != nil {
		return err
	}
	for _, f := range r.Files {
		if err := f.chown(m.host); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot give %s the new number of its owner: %w", f.Path, err)
		}
	}
	// The new owners must be on disk before the list is deleted.
	present := slices.DeleteFunc(slices.Clone(systemMounts), func(dir string) bool { return !conffile.Exists(m.host, dir) })
	sync := host.Command{Path: "sync", Args: append([]string{"--file-system", "/"}, present...), Timeout: commandTimeout}
	if _, err := command.Run(ctx, m.host, sync); err != nil {
		return err
	}
	return m.restart(ctx, r.Units)
}

// restart restarts the given units, so that they run under their new IDs.
func (m matcher) restart(ctx context.Context, units []string) error {
	bus := slices.IndexFunc(units, func(unit string) bool { return unit == "dbus.service" || unit == "dbus-broker.service" })
	if bus < 0 {
		// The system bus would refuse a daemon under a new number until it has read its policy again. Not every machine has a bus.
		_ = m.systemctl(ctx, "reload", "dbus.service")
		return m.systemctl(ctx, "try-restart", units...)
	}
	// The daemons on the bus do not connect again by themselves. Those of systemd are given as patterns, since they may not be installed.
	socket, err := m.host.Units.Inspect(ctx, "dbus.socket")
	if err != nil {
		return err
	}
	others := slices.Concat(units, socket.RequiredBy, []string{"*systemd-logind.service", "*systemd-resolved.service", "*systemd-networkd.service"})
	others = slices.DeleteFunc(others, func(unit string) bool { return unit == units[bus] })
	return errors.Join(m.systemctl(ctx, "restart", units[bus]), m.systemctl(ctx, "try-restart", others...))
}

// systemctl runs systemctl(1) on the units. Unlike the agent's own connection to systemd, it works while the system bus restarts.
func (m matcher) systemctl(ctx context.Context, verb string, units ...string) error {
	if len(units) == 0 {
		return nil
	}
	_, err := command.Run(ctx, m.host, host.Command{Path: "systemctl", Args: append([]string{verb}, units...), Timeout: commandTimeout})
	return err
}

// updateAgentRecords writes the new IDs to the agent's records of the accounts and groups that it created, so that it still recognises
// them.
func (m matcher) updateAgentRecords(r *renumbering) error {
	made, err := accounts.MadeGroups(m.host)
	for name := range r.Groups {
		if _, ours := made[name]; ours {
			err = errors.Join(err, m.accounts.NoteGroup(name, true))
		}
	}
	for name, ids := range r.Users {
		err = errors.Join(err, m.onUIDChange(name, ids[0]))
	}
	return err
}

// setNumbers replaces the fields after the password in lines of passwd(5) or group(5). usermod(8) cannot do this: it refuses an account
// with processes, and changes the files in the home directory, which may be on a kept disk.
func setNumbers(h *host.Host, path string, numbers map[string][]int) error {
	lock, err := os.OpenFile(filepath.Join(h.Root, lockPath), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := unix.FcntlFlock(lock.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		return fmt.Errorf("another program is changing %s: %w", path, err)
	}
	content, err := h.ReadFile(path)
	if err != nil {
		return err
	}
	var edited []byte
	for line := range strings.Lines(string(content)) {
		fields := strings.Split(line, ":")
		if ids := numbers[fields[0]]; len(fields) > 2+len(ids) {
			for i, id := range ids {
				fields[2+i] = strconv.Itoa(id)
			}
		}
		edited = append(edited, strings.Join(fields, ":")...)
	}
	return conffile.Rewrite(h, path, edited)
}
