package spec

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func checkGroups(d *document, spec *provisionrv1.PoolSpec) {
	groups := spec.Groups
	d.checkUnique("spec.groups", len(groups), func(i int) (string, string) { return "name", groups[i].Name })
	d.checkUnique("spec.groups", len(groups), func(i int) (string, string) { return "gid", formatOptional(groups[i].Gid) })
	absent := map[string]bool{}
	for i, g := range groups {
		p := indexPath("spec.groups", i)
		absent[g.Name] = g.Absent
		switch {
		case g.Absent && g.Name == root:
			d.addProblem(join(p, "absent"), "", "root cannot be absent")
		case g.Absent && g.Gid != nil:
			d.addProblem(join(p, "gid"), "remove gid or absent", "an absent group has no id")
		}
	}
	for i, u := range spec.Users {
		p := indexPath("spec.users", i)
		if !u.Absent && u.Group != "" && absent[u.Group] {
			d.addProblem(join(p, "group"), "remove absent: true from the group", "group %s is marked absent", wording.Show(u.Group))
		}
		for j, g := range u.Groups {
			if !u.Absent && absent[g] {
				d.addProblem(indexPath(join(p, "groups"), j), "remove absent: true from the group", "group %s is marked absent", wording.Show(g))
			}
		}
	}
}

// formatOptional formats an optional number, or returns "".
func formatOptional(n *uint32) string {
	if n == nil {
		return ""
	}
	return strconv.FormatUint(uint64(*n), 10)
}

// keyTypes are the types of keys that current versions of sshd accept.
func keyTypes() []string {
	return []string{
		ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoRSA, ssh.KeyAlgoSKED25519, ssh.KeyAlgoSKECDSA256,
	}
}

func checkUsers(d *document, users []*provisionrv1.UserAccount) {
	d.checkUnique("spec.users", len(users), func(i int) (string, string) { return "name", users[i].Name })
	d.checkUnique("spec.users", len(users), func(i int) (string, string) { return "uid", formatOptional(users[i].Uid) })
	for i, u := range users {
		p := indexPath("spec.users", i)
		if u.Name == root && u.Absent {
			d.addProblem(join(p, "absent"), "", "root cannot be absent")
		}
		if hasControl(u.Shell) {
			d.addProblem(join(p, "shell"), "for example /bin/bash", "%s contains a control character", wording.Show(u.Shell))
		}
		checkAccount(d, p, u)
		d.checkUnique(join(p, "groups"), len(u.Groups), func(j int) (string, string) { return "", u.Groups[j] })
		keys := map[string]int{}
		for j, k := range u.SshKeys {
			checkAuthorizedKey(d, indexPath(join(p, "sshKeys"), j), k, j, keys)
		}
	}
}

// checkAccount checks an account's home, ID and sudo rules.
func checkAccount(d *document, p string, u *provisionrv1.UserAccount) {
	switch home := u.Home; {
	// The home is optional, and protovalidate reports a relative path.
	case home == "" || home[0] != '/':
	case hasControl(home):
		d.addProblem(join(p, "home"), "for example /home/ops", "%s contains a control character", wording.Show(home))
	case path.Clean(home) != home:
		d.addProblem(join(p, "home"), "write "+path.Clean(home), "%s is not a clean path", wording.Show(home))
	case systemDirectory(home):
		d.addProblem(join(p, "home"), "for example /home/"+cmp.Or(u.Name, "ops"), "%s belongs to the operating system", home)
	}
	if u.Name == root && u.Uid != nil {
		d.addProblem(join(p, "uid"), "remove it", "the uid of root is 0")
	}
	if u.Admin && len(u.Sudo) > 0 {
		d.addProblem(join(p, "sudo"), "remove sudo or admin", "an admin can already run every command")
	}
	d.checkUnique(join(p, "sudo"), len(u.Sudo), func(j int) (string, string) { return "", u.Sudo[j] })
	for j, command := range u.Sudo {
		checkLine(d, indexPath(join(p, "sudo"), j), command)
		// In sudoers, a directory or a wildcard would allow many programs.
		if program, _, _ := strings.Cut(command, " "); strings.HasSuffix(program, "/") || strings.ContainsAny(program, "*?[") {
			d.addProblem(indexPath(join(p, "sudo"), j), "name the program, for example /usr/bin/systemctl",
				"%s does not name one program", wording.Show(program))
		}
	}
}

// checkAuthorizedKey checks a line of authorized_keys. seen holds the account's earlier keys.
func checkAuthorizedKey(d *document, p, line string, index int, seen map[string]int) {
	const hint = "paste the one line of a .pub file, for example ssh-ed25519 AAAA... you@host"
	line = strings.TrimSpace(line)
	switch {
	case strings.Contains(line, "PRIVATE KEY"):
		d.addProblem(p, "use the matching .pub file, and replace the key if this manifest has been shared", "is a private key")
		return
	case strings.ContainsAny(line, "\n\r"):
		d.addProblem(p, hint, "has more than one line")
		return
	case hasControl(line):
		d.addProblem(p, hint, "has a control character, such as a tab, in it")
		return
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	const another = "make an ed25519 key: ssh-keygen -t ed25519"
	switch _, certificate := key.(*ssh.Certificate); {
	case err != nil && slices.Contains(strings.Fields(line), "ssh-dss"):
		d.addProblem(p, another, "is a DSA key, which sshd refuses")
		return
	case err != nil:
		d.addProblem(p, hint, "is not an ssh public key")
		return
	case certificate:
		d.addProblem(p, "use the .pub file without -cert in its name; certificates issued by the cluster need no entry here",
			"is a certificate, not a key")
		return
	case !slices.Contains(keyTypes(), key.Type()):
		d.addProblem(p, another, "is a key of type %s, which sshd does not support", wording.Show(key.Type()))
		return
	}
	if first, ok := seen[string(key.Marshal())]; ok {
		d.addProblem(p, "", "is the same key as the one in sshKeys[%d]", first)
		return
	}
	seen[string(key.Marshal())] = index
}

func checkSSH(d *document, s *provisionrv1.Ssh) {
	if n := s.GetPort(); n == port.DNS || n == port.Greeting || n == port.Canary {
		d.addProblem("spec.ssh.port", "use another port, for example 2222", "port %d is reserved: the agent listens on it", n)
	}
	first := map[string]string{}
	keywords, managed := slices.Sorted(maps.Keys(s.GetSettings())), managedSSHKeywords()
	// A second factor through PAM needs keyboard-interactive authentication. Unless a key is required too, PAM would accept a password alone.
	if everyLoginNeedsKey(s.GetSettings()) {
		delete(managed, "kbdinteractiveauthentication")
	}
	for _, keyword := range keywords {
		p, fold := keyPath("spec.ssh.settings", keyword), strings.ToLower(keyword)
		if instead, ok := managed[fold]; ok {
			d.addProblem(p, instead, "%s conflicts with a setting that Provisionr manages", keyword)
			continue
		}
		if before, ok := first[fold]; ok {
			d.addProblem(p, "", "%s is given twice, first as %s", keyword, before)
			continue
		}
		first[fold] = keyword
		checkLine(d, p, s.Settings[keyword])
	}
}

// everyLoginNeedsKey reports whether the settings have AuthenticationMethods with publickey in every alternative. Spaces separate the
// alternatives, and commas the methods that must all succeed (sshd_config(5)).
func everyLoginNeedsKey(settings map[string]string) bool {
	lacksKey := func(alternative string) bool { return !slices.Contains(strings.Split(alternative, ","), "publickey") }
	for keyword, value := range settings {
		if strings.EqualFold(keyword, "AuthenticationMethods") {
			alternatives := strings.Fields(value)
			return len(alternatives) > 0 && !slices.ContainsFunc(alternatives, lacksKey)
		}
	}
	return false
}

// managedSSHKeywords maps the lower-case sshd_config(5) keywords that Provisionr sets to a hint about what to use instead.
func managedSSHKeywords() map[string]string {
	const (
		passwords   = "use spec.ssh.passwordLogin"
		authorities = "the cluster manages SSH certificates: remove it, or set spec.ssh.certificatesDisabled"
		keys        = "declare keys in spec.users[].sshKeys"
		structure   = "list each setting directly"
	)
	return map[string]string{
		"passwordauthentication": passwords, "challengeresponseauthentication": passwords,
		"kbdinteractiveauthentication": passwords + ", or for a second factor add AuthenticationMethods: publickey,keyboard-interactive",
		"trustedusercakeys":            authorities, "hostcertificate": authorities, "authorizedprincipalsfile": authorities,
		"authorizedprincipalscommand": authorities, "authorizedprincipalscommanduser": authorities,
		"authorizedkeysfile": keys, "pubkeyauthentication": keys,
		"include": structure, "match": structure,
		"port": "use spec.ssh.port, which the firewall follows", "listenaddress": "use spec.firewall.sshFrom to restrict access",
	}
}

// LimitsFile returns the path of the limits.conf(5) file that is generated from an account's limits.
func LimitsFile(user string) string { return "/etc/security/limits.d/provisionr-" + user + ".conf" }

func checkLimits(d *document, users []*provisionrv1.UserAccount) {
	known := []string{"nofile", "nproc", "memlock", "stack", "core", "as"}
	for i, u := range users {
		for _, name := range slices.Sorted(maps.Keys(u.Limits)) {
			p, value := keyPath(join(indexPath("spec.users", i), "limits"), name), u.Limits[name]
			n, err := strconv.ParseUint(value, 10, 48)
			switch {
			case u.Absent:
				d.addProblem(p, "remove it", "an absent account has no limits")
			case !slices.Contains(known, name):
				d.addProblem(p, "one of "+wording.List(known), "there is no limit %s", wording.Show(name))
			// Formatting the number again rejects leading zeros.
			case value != "unlimited" && (err != nil || strconv.FormatUint(n, 10) != value):
				d.addProblem(p, `for example "32768" or unlimited`, "%s is not a limit", wording.Show(value))
			}
		}
	}
}

func checkUser(d *document, u *provisionrv1.UserSpec) {
	// The cluster-wide role is optional only for a user who has grants.
	if u != nil && u.Role == provisionrv1.Role_ROLE_UNSPECIFIED && len(u.Grants) == 0 {
		d.addProblem("spec.role", "viewer, operator or admin", "is missing")
	}
	d.checkUnique("spec.grants", len(u.GetGrants()), func(i int) (string, string) { return "pool", u.Grants[i].GetPool() })
	for i, g := range u.GetGrants() {
		checkGrant(d, indexPath("spec.grants", i), g, u.Role)
	}
}

func checkGrant(d *document, p string, g *provisionrv1.Grant, onCluster provisionrv1.Role) {
	hasOperatorFields := g.GetOwner() || len(g.GetSecrets()) > 0 || (g != nil && g.MaxMachines != nil)
	hasOwnerFields := len(g.GetProviders())+len(g.GetNetworks())+len(g.GetNames())+len(g.GetDemandUrls()) > 0
	switch {
	case g.GetRole() == provisionrv1.Role_ROLE_ADMIN:
		d.addProblem(join(p, "role"), "use viewer or operator", "admin applies only to the whole cluster")
	case hasOperatorFields && g.Role == provisionrv1.Role_ROLE_VIEWER:
		d.addProblem(join(p, "role"), "use operator", "a viewer cannot have owner, secrets or maxMachines")
	case hasOwnerFields && !g.Owner:
		d.addProblem(p, "add owner: true", "providers, networks, names and demandUrls apply only to an owner")
	case hasOperatorFields && g.MaxMachines != nil && onCluster >= provisionrv1.Role_ROLE_OPERATOR:
		d.addProblem(join(p, "maxMachines"), "remove it, or lower spec.role to viewer", "does not limit an operator of the whole cluster")
	}
}
