package user

import (
	"cmp"
	"context"
	"syscall"

	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/owners"
	"github.com/provisionr/provisionr/internal/errs"
)

// claimUID returns the UID for the account that is about to be created, and frees it if a placeholder has it. With 0, useradd chooses.
func (a *account) claimUID(ctx context.Context, db *accounts.DB) (int, error) {
	retired, err := a.accounts.Retired()
	if err != nil {
		return 0, err
	}
	former := cmp.Or(a.homeOwner(db), retired.Users[a.want.Name].UID)
	reserved, err := owners.NewUID(a.host, a.want.Name, a.want.System, former)
	if err != nil {
		return 0, err
	}
	// Prefer the manifest's UID, then one that respects the reserved UIDs, then the one that the account had.
	uid := cmp.Or(int(a.want.Uid), reserved, former)
	if uid == 0 {
		return a.uidPastOrphans(db)
	}
	for name, u := range retired.Users {
		if u.UID == uid && name != a.want.Name && u.Home != a.home() && a.ownerOf(u.Home) == uid {
			return 0, errs.New(errs.Conflict, "cannot give account %s UID %d: it would own %s, of the removed account %s", a.want.Name, uid, u.Home, name).
				WithHint("choose another uid, or remove that directory or give it to root")
		}
	}
	return uid, a.accounts.ReleaseUID(ctx, uid)
}

// homeOwner returns the UID that owns a new account's existing home directory, or 0 if another account has it. Reusing it gives the
// account its files back.
func (a *account) homeOwner(db *accounts.DB) int {
	uid := a.ownerOf(a.home())
	if !a.wantsHome(origin{Made: true}) || db.IDs().Users.Holder(uid, "") != "" {
		return 0
	}
	return uid
}

// ownerOf returns the UID that owns a directory, or 0 if there is no such directory.
func (a *account) ownerOf(dir string) int {
	st, err := conffile.Stat(a.host, dir)
	if err != nil || st.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		return 0
	}
	return int(st.Uid)
}

// uidPastOrphans returns 0, unless the UID that useradd would choose owns a directory in /home. It then returns the next one that does
// not. Such a directory is left by an account that was removed without a placeholder, or on another machine.
func (a *account) uidPastOrphans(db *accounts.DB) (int, error) {
	homes, err := conffile.Dirs(a.host, "/home", "*")
	if err != nil || a.want.System {
		return 0, err
	}
	hasHome := map[int]bool{}
	for _, home := range homes {
		hasHome[a.ownerOf("/home/"+home)] = true
	}
	uid := accounts.FirstRegularID
	for _, taken := range db.IDs().Users {
		if taken <= accounts.LastRegularID {
			uid = max(uid, taken+1)
		}
	}
	if !hasHome[uid] {
		return 0, nil
	}
	for hasHome[uid] {
		uid++
	}
	return uid, nil
}
