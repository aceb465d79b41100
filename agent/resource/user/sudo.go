package user

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	sudoersDir    = "/etc/sudoers.d"
	sudoersPrefix = "provisionr-"
	// adminRule follows the name of an admin.
	adminRule = " ALL=(ALL:ALL) NOPASSWD: ALL"
)

// sudoersName is the name of an account's file. Sudo ignores files with a dot in their name, and no account name has a plus.
func sudoersName(account string) string { return sudoersPrefix + strings.ReplaceAll(account, ".", "+") }

// sudoers returns the account's sudoers(5) file, which needs no password and is absent if there are no rules.
func sudoers(u *agentv1.User) (conffile.File, error) {
	hasRules := u.Admin || len(u.Sudo) > 0
	f := conffile.File{Path: sudoersDir + "/" + sudoersName(u.Name), Mode: 0o440, Public: true, Absent: u.Absent || !hasRules}
	if f.Absent {
		return f, nil
	}
	if u.Admin {
		f.Content = []byte(u.Name + adminRule + "\n")
		return f, nil
	}
	var b strings.Builder
	for _, c := range u.Sudo {
		escaped, err := sudoCommand(c)
		if err != nil {
			return f, errs.New(errs.Invalid, "cannot write the sudo rules of %s: %w", u.Name, err)
		}
		b.WriteString(u.Name + " ALL=(root) NOPASSWD: " + escaped + "\n")
	}
	f.Content = []byte(b.String())
	return f, nil
}

// sudoCommand formats a command for sudoers(5). It matches literally, except that * in an argument matches anything other than
// spaces and slashes; a sudoers wildcard would also match extra arguments. As in sudoers, a command without arguments allows any,
// and "" allows none.
func sudoCommand(line string) (string, error) {
	words := strings.Fields(line)
	switch {
	case len(words) == 0, !strings.HasPrefix(words[0], "/"):
		return "", errs.New(errs.Invalid, "command %q is not an absolute path", line)
	// A pattern, or a directory, would allow programs that nobody listed.
	case strings.ContainsAny(words[0], `*?[]!\`), strings.HasSuffix(words[0], "/"):
		return "", errs.New(errs.Invalid, "command %q does not name one program", line)
	// Versions of sudo disagree on how these are escaped.
	case strings.Contains(line, `\`), strings.ContainsFunc(line, func(r rune) bool { return r < ' ' || r == 0x7f }):
		return "", errs.New(errs.Invalid, "command %q has a backslash or a control character", line)
	}
	words[0] = sudoSpecial.Replace(words[0])
	if arguments := strings.Join(words[1:], " "); strings.Contains(arguments, "*") {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(arguments), `\*`, "[^ /]*")
		return words[0] + " ^" + strings.ReplaceAll(pattern, "#", `\#`) + "$", nil
	}
	for i, w := range words[1:] {
		w = sudoPattern.Replace(sudoSpecial.Replace(w))
		// Arguments between ^ and $ would be a regular expression.
		if i == 0 && strings.HasPrefix(w, "^") {
			w = `\` + w
		}
		words[i+1] = w
	}
	return strings.Join(words, " "), nil
}

var (
	// sudoSpecial escapes what ends a command in sudoers(5).
	sudoSpecial = strings.NewReplacer(",", `\,`, ":", `\:`, "=", `\=`, "#", `\#`)
	// sudoPattern escapes what fnmatch(3) understands.
	sudoPattern = strings.NewReplacer("*", `\*`, "?", `\?`, "[", `\[`)
)

// checkSudoVersion rejects commands that the machine's sudo would misread and so never allow. Regular expressions need sudo 1.9.10.
// Sudo-rs, whose versions begin with 0, supports neither patterns nor their escapes in arguments.
func (a *account) checkSudoVersion(ctx context.Context) error {
	var withWildcard, withSpecialChars string
	for _, c := range a.want.Sudo {
		_, arguments, _ := strings.Cut(c, " ")
		if strings.Contains(arguments, "*") {
			withWildcard = c
		}
		if strings.ContainsAny(arguments, "*?[") || strings.HasPrefix(strings.TrimSpace(arguments), "^") {
			withSpecialChars = c
		}
	}
	if withSpecialChars == "" {
		return nil
	}
	output, err := command.Run(ctx, a.host, host.Command{Path: "visudo", Args: []string{"-V"}, Timeout: accountTimeout})
	if err != nil {
		return err
	}
	var major, minor, patch int
	// Sudo-rs has printed its own name since 0.2.11.
	version := strings.TrimPrefix(strings.TrimPrefix(string(output), "visudo version "), "visudo-rs ")
	// An unknown version format is no reason to reject the rules.
	if n, _ := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); n < 3 {
		return nil
	}
	refuse := func(command, name string) error {
		return errs.New(errs.Unsupported, "cannot let %s run %q with sudo: %s %d.%d.%d, which this machine has, does not support such arguments", a.want.Name, command, name, major, minor, patch).
			WithHint("list each command by itself, without *")
	}
	switch {
	case major == 0:
		return refuse(withSpecialChars, "sudo-rs")
	case withWildcard != "" && slices.Compare([]int{major, minor, patch}, []int{1, 9, 10}) < 0:
		return refuse(withWildcard, "sudo")
	}
	return nil
}

// writeSudoers checks the file with visudo before installing it. Only one sudo implementation accepts "-" for standard input.
func (a *account) writeSudoers(ctx context.Context) error {
	if a.sudoers.Absent {
		return conffile.Apply(a.host, &a.sudoers)
	}
	if d, err := conffile.Check(a.host, &a.sudoers); err != nil || d == "" {
		return err
	}
	if err := a.checkSudoVersion(ctx); err != nil {
		return err
	}
	_, err := command.Run(ctx, a.host, host.Command{
		Path: "visudo", Args: []string{"-c", "-q", "-f", "/dev/stdin"}, Stdin: strings.NewReader(string(a.sudoers.Content)), Timeout: accountTimeout,
	})
	if err != nil {
		return errs.New(errs.Conflict, "cannot write the sudo rules of %s: %w", a.want.Name, err).WithHint("check that package sudo is installed")
	}
	return conffile.Apply(a.host, &a.sudoers)
}
