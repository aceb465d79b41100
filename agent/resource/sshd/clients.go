package sshd

import (
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/sshdconf"
)

var (
	// clientCriterion matches the arguments of a Match line that selects by the connection.
	clientCriterion = regexp.MustCompile(`(?i)\b(address|host|localaddress|localport|rdomain)[\s=]`)
	// admission matches the keywords that decide whether a key gets an account in.
	admission = regexp.MustCompile(`^((allow|deny)(users|groups)|permitrootlogin|pubkey.*|authorizedkeysfile|authenticationmethods|refuseconnection)$`)
	// anyClient matches the origins in access.conf(5) that are the same for all remote clients.
	anyClient = regexp.MustCompile(`^(ALL|LOCAL|EXCEPT|crond?|console|tty.*|localhost|127\..*|::1|:0)$`)
)

// dependsOnClient reports whether sshd or PAM might admit the account from another address than the machine's own.
func (t *loginTrial) dependsOnClient(e effectiveConfig, refusal string) bool {
	if strings.Contains(refusal, "PAM account") {
		return t.hasAccessRuleForSomeClients()
	}
	withHost := effectiveConfig{}
	for _, pattern := range slices.Concat(e["allowusers"], e["denyusers"]) {
		if strings.Contains(pattern, "@") {
			withHost["users"] = append(withHost["users"], pattern)
		}
	}
	listedWithHost := strings.Contains(refusal, "Users") && withHost.lists("users", t.account.Name)
	return listedWithHost || admitsByClient(t.config)
}

// admitsByClient reports whether a configuration has a Match block for some clients that decides who gets in.
func admitsByClient(config string) bool {
	forSomeClients := false
	for line := range strings.Lines(config) {
		word, rest := sshdconf.Keyword(line)
		if word == "match" {
			forSomeClients = clientCriterion.MatchString(rest)
		}
		if forSomeClients && admission.MatchString(word) {
			return true
		}
	}
	return false
}

// hasAccessRuleForSomeClients reports whether pam_access(8) has a rule for the account that names hosts or networks.
func (t *loginTrial) hasAccessRuleForSomeClients() bool {
	const dir = "/etc/security/"
	files := []string{dir + "access.conf"}
	names, _ := conffile.List(t.host, dir+"access.d", "*.conf") // What cannot be read has no rules.
	for _, name := range names {
		files = append(files, dir+"access.d/"+name)
	}
	words := func(field string) []string {
		return strings.FieldsFunc(field, func(r rune) bool { return strings.ContainsRune(" \t\n,()", r) })
	}
	isAccount := func(word string) bool {
		return word == "ALL" || word == t.account.Name || slices.Contains(t.groups, word)
	}
	for _, file := range files {
		content, _ := t.host.ReadFile(file)
		for line := range strings.Lines(string(content)) {
			rule := strings.SplitN(line, ":", 3)
			if len(rule) < 3 || strings.Contains(rule[0], "#") || !slices.ContainsFunc(words(rule[1]), isAccount) {
				continue
			}
			if slices.ContainsFunc(words(rule[2]), func(origin string) bool { return !anyClient.MatchString(origin) }) {
				return true
			}
		}
	}
	return false
}
