package sshd

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/sshdconf"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxShadow bounds what is read of shadow(5).
const maxShadow = 4 << 20

// effectiveConfig is the output of sshd -T: the arguments of each keyword.
type effectiveConfig map[string][]string

func parseEffective(text string) effectiveConfig {
	e := effectiveConfig{}
	for line := range strings.Lines(text) {
		word, rest := sshdconf.Keyword(line)
		e[word] = append(e[word], strings.Fields(rest)...)
	}
	return e
}

func (e effectiveConfig) value(word string) string { return strings.Join(e[word], " ") }
func (e effectiveConfig) on(word string) bool      { return e.value(word) == "yes" }
func (e effectiveConfig) asksPAM() bool {
	return e.on("kbdinteractiveauthentication") && e.on("usepam")
}
func (e effectiveConfig) takesPasswords() bool { return e.on("passwordauthentication") || e.asksPAM() }

// lists reports whether a pattern of a keyword such as AllowUsers matches one of the names. It ignores the pattern's @host part.
func (e effectiveConfig) lists(word string, names ...string) bool {
	for _, pattern := range e[word] {
		pattern, _, _ = strings.Cut(pattern, "@")
		for _, name := range names {
			if ok, _ := path.Match(pattern, name); ok {
				return true
			}
		}
	}
	return false
}

// login is a local account that may be in use over SSH. Its methods predict whether new sshd settings would lock it out, so that the
// operator can be warned before the agent changes an existing machine.
type login struct {
	accounts.User
	groups   []string
	password bool
}

// readLogins returns the accounts that have a password, a shell or keys, by name.
func readLogins(h *host.Host) (all []login, err error) {
	db, err := accounts.NewReader(h).Load()
	if err != nil {
		return nil, err
	}
	shadow, err := conffile.ReadOptional(h, "/etc/shadow", maxShadow)
	for _, line := range slices.Sorted(strings.Lines(string(shadow))) {
		name, hash, _ := strings.Cut(line, ":")
		// hash is the rest of the line. It begins with ":" if the password field is empty, and with "!" or "*" if the password is
		// locked.
		password := hash != "" && !strings.ContainsAny(hash[:1], ":!*")
		if u, ok := db.User(name); ok && (password || !accounts.RefusesLogin(u.Shell) || conffile.Exists(h, u.Home+"/.ssh")) {
			all = append(all, login{User: u, groups: db.GroupsOf(u), password: password})
		}
	}
	return all, err
}

// keys returns the lines of the account's authorized keys files. An AuthorizedKeysCommand is treated as one more key.
func (l login) keys(h *host.Host, e effectiveConfig) (keys []string) {
	tokens := strings.NewReplacer("%%", "%", "%h", l.Home, "%u", l.Name, "%U", strconv.Itoa(l.UID))
	for _, file := range e["authorizedkeysfile"] {
		if file = tokens.Replace(file); !path.IsAbs(file) {
			file = path.Join(l.Home, file)
		}
		content, _ := conffile.ReadOptional(h, file, maxMain) // What cannot be read counts as no key.
		for line := range strings.Lines(string(content)) {
			if word, _ := sshdconf.Keyword(line); word != "" {
				keys = append(keys, strings.TrimSpace(line))
			}
		}
	}
	if lookup := e.value("authorizedkeyscommand"); lookup != "" && lookup != "none" {
		keys = append(keys, lookup)
	}
	return keys
}

// admitted reports whether sshd lets the account in with its password, and with a key (sshd_config(5)).
func (l login) admitted(e effectiveConfig, hasKey bool) (password, key bool) {
	rootDenied := l.UID == 0 && e.value("permitrootlogin") == "no"
	denied := e.lists("denyusers", l.Name) || e.lists("denygroups", l.groups...) || rootDenied
	userAllowed := e["allowusers"] == nil || e.lists("allowusers", l.Name)
	groupAllowed := e["allowgroups"] == nil || e.lists("allowgroups", l.groups...)
	if denied || !userAllowed || !groupAllowed {
		return false, false
	}
	passwordsAllowed := l.UID != 0 || e.on("permitrootlogin")
	alternatives := e["authenticationmethods"]
	if e.value("authenticationmethods") == "any" {
		alternatives = []string{"publickey", "password", "keyboard-interactive"}
	}
	for _, alternative := range alternatives {
		methods := strings.Split(strings.ReplaceAll(alternative, ":pam", ""), ",")
		works := map[string]bool{
			"publickey": hasKey && e.on("pubkeyauthentication"),
			"password":  passwordsAllowed && l.password && e.on("passwordauthentication"),
			// As a second factor, it needs no password.
			"keyboard-interactive": passwordsAllowed && (l.password || len(methods) > 1) && e.asksPAM(),
		}
		// An alternative such as "publickey,password" admits the account only if all of its methods work.
		if !slices.ContainsFunc(methods, func(m string) bool { return !works[m] }) {
			withKey := slices.Contains(methods, "publickey")
			password, key = password || !withKey, key || withKey
		}
	}
	return password, key
}

// loss describes the login methods that the account would lose through the new sshd settings and its entry in the manifest, or returns
// "". lockedOut means that it would have none left.
func (l login) loss(h *host.Host, before, after effectiveConfig, listed []*agentv1.User) (sentence string, lockedOut bool) {
	var want *agentv1.User
	if i := slices.IndexFunc(listed, func(u *agentv1.User) bool { return u.Name == l.Name }); i >= 0 {
		want = listed[i]
	}
	had, has := l.keys(h, before), l.keys(h, after)
	if want.GetExclusiveKeys() {
		has = nil
	}
	for _, key := range want.GetSshKeys() {
		has = append(has, strings.TrimSpace(key))
	}
	hadPassword, hadKey := l.admitted(before, len(had) > 0)
	password, key := l.admitted(after, len(has) > 0)
	losesShell := accounts.RefusesLogin(want.GetShell()) && !accounts.RefusesLogin(l.Shell)
	if want.GetAbsent() || losesShell {
		password, key = false, false
	}
	var lost []string
	if hadPassword && !password {
		lost = append(lost, "its password")
	}
	if hadKey && !key {
		lost = append(lost, "its keys")
	} else if hadKey && slices.ContainsFunc(had, func(k string) bool { return !slices.Contains(has, k) }) {
		lost = append(lost, "keys that the pool does not list")
	}
	if lost == nil {
		return "", false
	}
	sentence = "account " + l.Name + " can no longer log in with " + strings.Join(lost, " or ")
	if !password && !key {
		return sentence + ", and is locked out", true
	}
	return sentence, false
}
