// Package sshdconf reads sshd_config(5), as far as servers and agents must agree on it: the agent's settings are in a drop-in, which
// takes effect only if the main file includes it before any setting of its own.
package sshdconf

import "strings"

const (
	// Main is the file that sshd reads, and DropIn the agent's.
	Main   = "/etc/ssh/sshd_config"
	DropIn = Main + ".d/10-provisionr.conf"
	// Include is the line that makes Main read the drop-ins.
	Include = "Include " + Main + ".d/*.conf"
)

// Keyword returns a line's keyword in small letters and its arguments. Blank lines and comments have none. Keyword and arguments are
// separated by blanks or by one equals sign.
func Keyword(line string) (word, rest string) {
	line = strings.TrimSpace(line)
	if line == "" || line[0] == '#' {
		return "", ""
	}
	if i := strings.IndexAny(line, " \t="); i >= 0 {
		word, rest = line[:i], strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line[i:]), "="))
	} else {
		word = line
	}
	return strings.ToLower(strings.Trim(word, `"`)), rest
}

// IncludesFirst reports whether the drop-ins come before every setting of a main file.
func IncludesFirst(config string) bool {
	for line := range strings.Lines(config) {
		word, rest := Keyword(line)
		if word == "" {
			continue
		}
		if word != "include" {
			return false
		}
		for f := range strings.FieldsSeq(rest) {
			switch strings.Trim(f, `"`) {
			case "/etc/ssh/sshd_config.d/*.conf", "sshd_config.d/*.conf", "/etc/ssh/sshd_config.d/*":
				return true
			}
		}
	}
	return false
}
