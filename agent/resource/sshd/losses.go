package sshd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/port"
)

// maxLogins bounds the accounts that sshd is asked about, twice each. Further ones are reported as unexamined.
const maxLogins = 200

// losses returns a warning for each SSH login method that the desired state would disable.
func losses(ctx context.Context, s *desired.State, h *host.Host) ([]string, error) {
	lost, err := lostLogins(ctx, s, h)
	return slices.Sorted(maps.Keys(lost)), err
}

// lockouts returns only the warnings about users who would have no way to log in.
func lockouts(ctx context.Context, s *desired.State, h *host.Host) ([]string, error) {
	lost, err := lostLogins(ctx, s, h)
	maps.DeleteFunc(lost, func(_ string, locksOut bool) bool { return !locksOut })
	return slices.Sorted(maps.Keys(lost)), err
}

// lostLogins predicts which SSH logins would stop working if the desired state were applied. It maps each warning to whether that loss
// locks somebody out. It has sshd -T evaluate the current and the planned configuration, so Match blocks are honoured.
func lostLogins(ctx context.Context, s *desired.State, h *host.Host) (map[string]bool, error) {
	current, err := conffile.ReadOptional(h, mainPath, maxMain)
	if err != nil || current == nil || s.Pool.GetSsh() == nil {
		return nil, err
	}
	planned, err := newConfig(s, h).merged(string(current))
	if err != nil {
		return nil, err
	}
	logins, err := readLogins(h)
	if err = cmp.Or(err, makeRunDir(h)); err != nil {
		return nil, err
	}
	lost := map[string]bool{}
	if len(logins) > maxLogins {
		lost[fmt.Sprintf("%d more accounts were not examined, and may lose their logins", len(logins)-maxLogins)] = true
	}
	for _, l := range logins[:min(len(logins), maxLogins)] {
		before, err := evaluate(ctx, s, h, string(current), l.Name)
		if err != nil {
			return nil, err
		}
		after, err := evaluate(ctx, s, h, planned, l.Name)
		if err != nil {
			return nil, err
		}
		if loss, lockedOut := l.loss(h, before, after, s.Pool.GetUsers()); loss != "" {
			lost[loss] = lockedOut
		}
		maps.Copy(lost, nonLocalLosses(h, before, after))
	}
	for _, f := range s.Pool.GetFiles() {
		if strings.HasPrefix(f.Path, mainPath) {
			lost["the pool's file "+f.Path+" was not examined, and may end further logins"] = false
		}
	}
	return lost, nil
}

// merged returns a single configuration that is equivalent to the main file with the agent's drop-in installed.
func (c *config) merged(main string) (string, error) {
	own, err := c.render()
	if err != nil {
		return "", err
	}
	dir := path.Dir(dropInPath)
	names, err := conffile.List(c.host, dir, "*.conf")
	first, rest := cutOSLogin(withInclude(main))
	for _, name := range names {
		if name < path.Base(dropInPath) {
			first += fmt.Sprintf("Include %q\n", dir+"/"+name)
		}
	}
	return first + string(own) + rest, err
}

// evaluate returns the settings for a user who connects from outside. The address is one for documentation (RFC 5737).
func evaluate(ctx context.Context, s *desired.State, h *host.Host, config, user string) (effectiveConfig, error) {
	connection := fmt.Sprintf("user=%s,host=client.invalid,addr=203.0.113.1,laddr=%s,lport=%d", user, s.Machine.GetAddress(), port.SSH)
	out, err := command.Run(ctx, h, host.Command{
		Path: "sshd", Args: []string{"-T", "-f", "/dev/stdin", "-C", connection}, Stdin: strings.NewReader(config), Timeout: testTimeout,
	})
	return parseEffective(string(out)), err
}

// nonLocalLosses is like lostLogins for logins that the local accounts do not reveal: certificates of other authorities, and directory
// accounts.
func nonLocalLosses(h *host.Host, before, after effectiveConfig) map[string]bool {
	lost := map[string]bool{}
	if was := before.value("trustedusercakeys"); was != "none" && was != after.value("trustedusercakeys") {
		lost["certificates of the authorities in "+was+" can no longer log in"] = true
	}
	switches, _ := conffile.ReadOptional(h, "/etc/nsswitch.conf", maxMain) // Without it, all accounts are local.
	for _, source := range parseEffective(string(switches))["passwd:"] {
		if slices.Contains([]string{"sss", "ldap", "winbind", "nis"}, source) && before.takesPasswords() && !after.takesPasswords() {
			// Red Hat lists sss even where it is not set up.
			inUse := source != "sss" || conffile.Exists(h, "/etc/sssd/sssd.conf")
			lost["accounts from "+source+", if any, can no longer log in with a password"] = inUse
		}
	}
	return lost
}
