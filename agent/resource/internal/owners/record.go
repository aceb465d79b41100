package owners

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
)

const (
	// maxRecord leaves some room in the one block that ext4 has for a file's attributes. The highest IDs are left out if they do not fit.
	maxRecord = 3500
	// readOnly is ST_RDONLY in statfs(2).
	readOnly = 1
)

// encode returns a line "NAME UID GID" for each name, with 0 where there is no account or no group of that name.
func encode(ids accounts.IDs) string {
	all := accounts.Numbers{}
	maps.Copy(all, ids.Groups)
	maps.Copy(all, ids.Users)
	var record strings.Builder
	for _, name := range all.Names() {
		line := fmt.Sprintln(name, ids.Users[name], ids.Groups[name])
		if record.Len()+len(line) > maxRecord {
			break
		}
		record.WriteString(line)
	}
	return record.String()
}

// decode skips root and damaged lines. Of several names for one ID, it keeps the first.
func decode(record string) accounts.IDs {
	ids := accounts.NewIDs()
	for line := range strings.Lines(record) {
		var name string
		var uid, gid int
		if _, err := fmt.Sscan(line, &name, &uid, &gid); err != nil {
			continue
		}
		if uid > 0 && !ids.Users.Has(uid) {
			ids.Users[name] = uid
		}
		if gid > 0 && !ids.Groups.Has(gid) {
			ids.Groups[name] = gid
		}
	}
	return ids
}

// readRecord returns the record of a file system, or "" if it has none.
func readRecord(h *host.Host, mount string) (string, error) {
	record := make([]byte, maxRecord)
	n, err := unix.Getxattr(filepath.Join(h.Root, mount), host.OwnersAttribute, record)
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTSUP), errors.Is(err, unix.ERANGE):
		return "", nil
	case err != nil:
		return "", fmt.Errorf("cannot read the owners of %s: %w", mount, err)
	}
	return string(record[:n]), nil
}

func writeRecord(h *host.Host, mount, record string) error {
	dir, err := os.Open(filepath.Join(h.Root, mount))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Fsetxattr(int(dir.Fd()), host.OwnersAttribute, []byte(record), 0); err != nil {
		return fmt.Errorf("cannot record the owners of %s: %w", mount, err)
	}
	return dir.Sync()
}

// recorder is the resource that writes the record, a table of this machine's UIDs and GIDs, to an extended attribute of each of the
// pool's file systems. A replacement machine reads it to give its accounts the same IDs.
type recorder struct{ *machine }

// Name implements converge.Resource. Services do not depend on this kind, so a full disk does not keep them from starting.
func (recorder) Name() string { return "mount/owners" }

// Traits implements converge.Resource.
func (r recorder) Traits() converge.Traits {
	return converge.Traits{
		// The previous machine's record must not be overwritten until its accounts exist on this machine.
		After:    append(r.filesystems(), Resource, "group", "user"),
		Triggers: []converge.Trigger{{Kind: converge.OnFile, Name: passwdPath}, {Kind: converge.OnFile, Name: groupPath}},
	}
}

// outdated returns this machine's record, and the writable file systems that lack it.
func (r recorder) outdated() (record string, mounts []string, err error) {
	db, err := r.accounts.Load()
	if err != nil {
		return "", nil, err
	}
	s, err := loadState(r.host)
	if err != nil {
		return "", nil, err
	}
	ids := db.IDs()
	// The placeholders of earlier machines are passed on to the next.
	for _, kind := range []idKind{uids, gids} {
		for name, id := range kind.of(s.Reserved) {
			if accounts.IsPlaceholder(name) && !kind.of(ids).Has(id) {
				kind.of(ids)[name] = id
			}
		}
	}
	record = encode(ids)
	for _, mount := range r.mounts {
		var status unix.Statfs_t
		if unix.Statfs(filepath.Join(r.host.Root, mount), &status) != nil || status.Flags&readOnly != 0 {
			continue
		}
		found, err := readRecord(r.host, mount)
		if err != nil {
			return "", nil, err
		}
		mayOverwrite := found == "" || slices.Contains(s.Adopted, mount)
		if found != record && mayOverwrite {
			mounts = append(mounts, mount)
		}
	}
	return record, mounts, nil
}

// Check implements converge.Resource.
func (r recorder) Check(context.Context) (converge.Change, error) {
	_, mounts, err := r.outdated()
	if err != nil || len(mounts) == 0 {
		return converge.Change{}, err
	}
	return converge.Change{Diff: "the IDs of the accounts are not recorded on " + strings.Join(mounts, ", "), Routine: true}, nil
}

// Apply implements converge.Resource.
func (r recorder) Apply(context.Context) error {
	record, mounts, err := r.outdated()
	if err != nil {
		return err
	}
	if err := updateState(r.host, func(s *state) { s.adopt(mounts) }); err != nil {
		return err
	}
	for _, mount := range mounts {
		err = errors.Join(err, writeRecord(r.host, mount, record))
	}
	return err
}
