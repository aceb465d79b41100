package user

import (
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/logins"
)

// revokingKeys calls write, and then closes the connections of the keys that it has taken out of the account's files of keys.
func revokingKeys(ctx context.Context, h *host.Host, u accounts.User, write func() error) error {
	before := fingerprints(h, keysPath(u), secondKeysPath(u))
	if err := write(); err != nil {
		return err
	}
	after := fingerprints(h, keysPath(u), secondKeysPath(u))
	return logins.DisconnectKeys(ctx, h, u.Name, slices.DeleteFunc(before, func(key string) bool { return slices.Contains(after, key) }))
}

func fingerprints(h *host.Host, files ...string) (all []string) {
	for _, file := range files {
		content, _ := conffile.ReadOptional(h, file, maxKeys) // What cannot be read has no keys.
		all = append(all, fingerprintsIn(string(content))...)
	}
	return all
}

func fingerprintsIn(content string) (all []string) {
	for _, line := range keyLines(content) {
		if key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil {
			all = append(all, ssh.FingerprintSHA256(key))
		}
	}
	return all
}

// revokingSudo calls write, and then ends what the account runs through sudo if it has lost a rule. sudo itself reads the rules only
// when it starts.
func revokingSudo(ctx context.Context, h *host.Host, u accounts.User, write func() error) error {
	rules := func() []string {
		content, _ := conffile.ReadOptional(h, sudoersDir+"/"+sudoersName(u.Name), maxKeys) // What cannot be read has no rules.
		return keyLines(string(content))
	}
	before := rules()
	if err := write(); err != nil {
		return err
	}
	if after := rules(); containsAll(after, before) || slices.Contains(after, u.Name+adminRule) || u.UID == 0 {
		return nil
	}
	return logins.EndSudo(ctx, h, u.UID)
}

// endOutdatedLogins ends the logins of an account that has just lost its shell or its primary group. db and u are from before that.
func (a *account) endOutdatedLogins(ctx context.Context, db *accounts.DB, u accounts.User) (err error) {
	if accounts.RefusesLogin(a.want.Shell) && !accounts.RefusesLogin(u.Shell) {
		err = logins.Disconnect(ctx, a.host, u.Name)
	}
	keepsGroup := slices.ContainsFunc(a.want.Groups, func(name string) bool { g, ok := db.Group(name); return ok && g.GID == u.GID })
	if !a.hasPrimaryGroup(db, u) && !keepsGroup {
		err = errors.Join(err, endWithGroup(ctx, a.host, u, u.GID))
	}
	return err
}

// endWithGroup ends the account's logins that still have a group which it has left.
func endWithGroup(ctx context.Context, h *host.Host, u accounts.User, gid int) error {
	return logins.EndWithGroup(ctx, h, gid, func(uid int) bool { return uid == u.UID })
}

// unlistedSudo is the resource that removes the sudo rules of the accounts that are no longer listed.
type unlistedSudo struct {
	*resource.Strays
	accounts *accounts.Reader
}

// Apply implements converge.Resource.
func (s unlistedSudo) Apply(ctx context.Context) error {
	files, err := conffile.List(s.Host, sudoersDir, s.Pattern)
	db, loadErr := s.accounts.Load()
	if err = errors.Join(err, loadErr, s.Strays.Apply(ctx)); err != nil {
		return err
	}
	for _, file := range files {
		name := strings.ReplaceAll(strings.TrimPrefix(file, sudoersPrefix), "+", ".")
		if u, exists := db.User(name); exists && u.UID != 0 && !s.Listed[file] {
			err = errors.Join(err, logins.EndSudo(ctx, s.Host, u.UID))
		}
	}
	return err
}
