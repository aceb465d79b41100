package pkg

import (
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// dnfConf is edited directly because dnf 4 has no drop-in directory.
	dnfConf    = "/etc/dnf/dnf.conf"
	maxDnfConf = 1 << 20
	holdMark   = "# Held by provisionr-agent:"
	// ignoreHolds is the option that lets a query see held packages.
	ignoreHolds = "--setopt=disable_excludes=main"
	// changeConf is dnfConf without the holds of packages that a transaction changes.
	changeConf = conffile.StateDir + "/dnf.conf"
)

// excluded returns the packages that the agent has excluded from upgrades in dnf.conf. An exclusion is dnf's equivalent of an apt hold.
func (d *dnf) excluded() ([]string, error) {
	content, err := conffile.ReadOptional(d.host, dnfConf, maxDnfConf)
	for line := range strings.Lines(string(content)) {
		if names, ok := strings.CutPrefix(line, holdMark); ok {
			return strings.Fields(names), nil
		}
	}
	return nil, err
}

// setHolds sets excludepkgs in dnf.conf, since excluded packages are not upgraded.
func (d *dnf) setHolds(_ context.Context, hold, release []string) error {
	return d.writeHolds(dnfConf, hold, release)
}

// writeHolds writes dnf.conf with updated holds to path.
func (d *dnf) writeHolds(path string, hold, release []string) error {
	content, err := conffile.ReadOptional(d.host, dnfConf, maxDnfConf)
	if err != nil {
		return err
	}
	held, err := d.excluded()
	if err != nil {
		return err
	}
	held = slices.DeleteFunc(append(held, hold...), func(name string) bool { return slices.Contains(release, name) })
	slices.Sort(held)
	// Keep the mode, also for a copy: dnf.conf may contain passwords.
	f, err := conffile.Edited(d.host, dnfConf, []byte(withHolds(string(content), slices.Compact(held))))
	if err != nil {
		return err
	}
	f.Path = path
	return conffile.Apply(d.host, &f)
}

// withHolds returns the content of dnf.conf with an excludepkgs line for the held packages at the top of [main]. dnf uses only the last
// such line, so the section's existing exclusions are merged into it, and commented out until held is empty. For example, with nginx
// held, "exclude=kernel" becomes:
//
//	# Held by provisionr-agent: nginx
//	excludepkgs=kernel nginx
//	#provisionr# exclude=kernel
func withHolds(content string, held []string) string {
	const commentPrefix = "#provisionr# "
	var others []string
	var lines []string
	afterMark := false
	inMain := true
	for line := range strings.Lines(content) {
		line = strings.TrimRight(line, "\n")
		if afterMark {
			afterMark = false
			continue // the option below our mark
		}
		if strings.HasPrefix(line, holdMark) {
			afterMark = true
			continue
		}
		line = strings.TrimPrefix(line, commentPrefix)
		if section, ok := strings.CutPrefix(strings.TrimSpace(line), "["); ok {
			inMain = strings.HasPrefix(section, "main]")
		}
		key, value, ok := strings.Cut(line, "=")
		isExclusion := ok && slices.Contains([]string{"exclude", "excludepkgs"}, strings.TrimSpace(key))
		if inMain && isExclusion && len(held) > 0 {
			others = append(others, strings.FieldsFunc(value, func(r rune) bool { return r == ' ' || r == ',' })...)
			line = commentPrefix + line
		}
		lines = append(lines, line)
	}
	if len(held) > 0 {
		option := []string{holdMark + " " + strings.Join(held, " "), "excludepkgs=" + strings.Join(append(others, held...), " ")}
		at := slices.IndexFunc(lines, func(l string) bool { return strings.TrimSpace(l) == "[main]" })
		if at < 0 {
			lines, at = append([]string{"[main]"}, lines...), 0
		}
		lines = slices.Insert(lines, at+1, option...)
	}
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}
