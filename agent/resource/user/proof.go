package user

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// covered are the kinds of resource that can fail the proof.
var covered = []string{"user", "group", "account"}

var proofs = []prove.Proof{{
	Name: agentv1.Proof_USERS, Covers: covered, Waits: true, Patient: true,
	Judge: func(ctx context.Context, p *prove.Round) prove.Verdict {
		return proveSudo(ctx, p, proveExclusive(ctx, p, prove.Both(p.Resources("users", covered...), observe(p))))
	},
}}

// observe checks /etc/passwd, /etc/group and each account's authorized keys.
func observe(p *prove.Round) prove.Verdict {
	const expected = "users as desired"
	if len(p.State.Pool.GetUsers())+len(p.State.Pool.GetGroups()) == 0 {
		return prove.Nothing
	}
	accounts, err := database(p, "/etc/passwd")
	groups, err2 := database(p, "/etc/group")
	if err := cmp.Or(err, err2); err != nil {
		return prove.CannotObserve(expected, err)
	}
	var wrong []string
	for _, u := range p.State.Pool.GetUsers() {
		// The fields of passwd(5) are: 2 UID, 3 GID, 5 home, 6 shell. Those of group(5) are: 2 GID, 3 members.
		account, exists := accounts[u.Name]
		switch {
		case u.Absent && exists:
			wrong = append(wrong, "account "+u.Name+" is there")
		case u.Absent:
		case !exists || len(account) < 7:
			wrong = append(wrong, "account "+u.Name+" is missing")
		case u.Uid != 0 && account[2] != fmt.Sprint(u.Uid):
			wrong = append(wrong, fmt.Sprintf("account %s has uid %s, not %d", u.Name, account[2], u.Uid))
		case u.Shell != "" && account[6] != u.Shell:
			wrong = append(wrong, fmt.Sprintf("account %s has shell %s, not %s", u.Name, account[6], u.Shell))
		default:
			if problem := wrongKeys(p, u, account); problem != "" {
				wrong = append(wrong, "account "+u.Name+" "+problem)
			}
			for _, g := range u.Groups {
				line := groups[g]
				isMember := len(line) >= 4 && slices.Contains(strings.Split(line[3], ","), u.Name)
				isPrimary := len(line) >= 4 && line[2] == account[3]
				if !isMember && !isPrimary {
					wrong = append(wrong, fmt.Sprintf("account %s is not in group %s", u.Name, g))
				}
			}
		}
	}
	for _, g := range p.State.Pool.GetGroups() {
		line, exists := groups[g.Name]
		switch {
		case g.Absent && exists:
			wrong = append(wrong, "group "+g.Name+" is there")
		case g.Absent:
		case !exists || len(line) < 3:
			wrong = append(wrong, "group "+g.Name+" is missing")
		case g.Gid != 0 && line[2] != fmt.Sprint(g.Gid):
			wrong = append(wrong, fmt.Sprintf("group %s has gid %s, not %d", g.Name, line[2], g.Gid))
		}
	}
	return prove.Mismatch(expected, wrong, prove.Repairs).
		Advising("running without a group of their account", lackingGroups(p), "run `systemctl restart UNIT` on the machine")
}

// wrongKeys says what is wrong with the keys of an account, given its fields in passwd(5), or returns "".
func wrongKeys(p *prove.Round, want *agentv1.User, account []string) string {
	uid, _ := strconv.Atoi(account[2])
	exclusive, err := onlyListedKeys(p, want, uid, account[5])
	// The agent does not manage this account's keys.
	if err == nil && !exclusive && len(want.SshKeys) == 0 {
		return ""
	}
	content, readErr := p.Host.ReadFile(path.Join(account[5], ".ssh/authorized_keys"))
	if err != nil || readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
		return "has keys that cannot be inspected"
	}
	present, listed := keyLines(string(content)), keyLines(strings.Join(want.SshKeys, "\n"))
	switch {
	case !containsAll(present, listed):
		return "lacks a listed key"
	case exclusive && !containsAll(listed, present):
		return "has other keys"
	}
	return ""
}

func containsAll(set, elements []string) bool {
	return !slices.ContainsFunc(elements, func(e string) bool { return !slices.Contains(set, e) })
}

// keyLines returns the trimmed lines of authorized_keys(5), without comments and blank lines.
func keyLines(content string) (keys []string) {
	for line := range strings.Lines(content) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			keys = append(keys, line)
		}
	}
	return keys
}

// database reads passwd(5) or group(5): the fields of each line by name. As in the C library, the first line for a name counts.
func database(p *prove.Round, name string) (map[string][]string, error) {
	content, err := p.Host.ReadFile(name)
	if err != nil {
		return nil, err
	}
	lines := make(map[string][]string)
	for line := range strings.Lines(string(content)) {
		if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) > 2 && lines[fields[0]] == nil {
			lines[fields[0]] = fields
		}
	}
	return lines, nil
}
