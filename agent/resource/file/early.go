package file

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/pkgconf"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var (
	// hook matches the settings with which apt and dpkg run a program (apt.conf(5), dpkg(1)).
	hook = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?im)^[^#/\n]*((pre|post)-invoke|pre-install-pkgs|proxy-?auto-?detect)`)
	})
	// keyPath finds the keys that a source names (sources.list(5), dnf.conf(5)).
	keyPath = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)(?:signed-by[=:] *|(?:gpgkey|ssl\w+) *= *(?:file://)?)(/[^\s\],${]+)(?:[\s\],]|$)`)
	})
)

// splitEarly moves the files that configure the package manager, and so must be written before packages are installed, to a separate
// gate (a group of files that are validated together). The validate commands of the other files may need those packages.
func (g *gate) splitEarly() {
	early := &gate{host: g.host, state: g.state, contents: g.contents, early: true, open: g.open}
	names := map[string]bool{}
	for _, f := range g.files {
		if pkgconf.Path(f.spec.Path, g.state.Pool) && !f.needsPackages() {
			f.gate = early
			early.files = append(early.files, f)
			names[f.Name()] = true
		}
	}
	for _, u := range g.unlisted {
		if pkgconf.Path(u.path, g.state.Pool) {
			u.gate = early
			early.unlisted = append(early.unlisted, u)
			names[u.Name()] = true
		}
	}
	late := func(name string) bool { return !names[name] }
	for _, f := range early.files {
		f.prerequisites = slices.DeleteFunc(f.prerequisites, late)
	}
	for _, u := range early.unlisted {
		u.after = slices.DeleteFunc(u.after, late)
	}
	early.validators = slices.DeleteFunc(slices.Clone(g.validators), func(v validator) bool { return late(v.subject) })
}

// needsPackages reports whether a configuration file of the package manager depends on something that packages or commands may provide
// later: its owner, its validate program, the file to edit, a hook program or a signing key. Writing such a file first could break the
// package manager, so that the packages would never be installed.
func (f *file) needsPackages() bool {
	exists := func(path string) bool { return conffile.Exists(f.host, path) }
	if _, err := f.accounts.Owner(f.spec.Path, f.spec.Owner, f.spec.Group); err != nil {
		return true
	}
	if words := strings.Fields(f.spec.Validate); len(words) > 0 {
		has := func(dir string) bool { return exists(path.Join(dir, words[0])) }
		if !slices.ContainsFunc([]string{"/", "/bin", "/usr/bin", "/usr/sbin"}, has) {
			return true
		}
	}
	// The file to edit or remove does not exist yet, and may come with a package.
	if (f.spec.GetParts() != nil || f.spec.GetAbsent()) && !exists(f.spec.Path) {
		return true
	}
	text := pkgconf.Text(f.spec)
	if mayLackTrust(f.spec.Path, text, f.gate.state.Pool) {
		return true
	}
	lacks := func(key []string) bool { return !exists(key[1]) && !comesEarly(key[1], f.gate.state.Pool) }
	return hook().MatchString(text) || slices.ContainsFunc(keyPath().FindAllStringSubmatch(text, -1), lacks)
}

// mayLackTrust reports whether a file is a package source that may be unusable until one of the pool's commands or packages has set it
// up: a file: repository, or one that names no signing key.
func mayLackTrust(name, text string, pool *agentv1.PoolComponent) bool {
	if !slices.Contains([]string{".list", ".sources", ".repo"}, path.Ext(name)) {
		return false
	}
	local := strings.Contains(keyPath().ReplaceAllString(text, ""), "file:")
	keyring := slices.ContainsFunc(pool.GetPackages(), func(p *agentv1.Package) bool { return strings.Contains(p.Name, "keyring") })
	keyMayComeLater := !keyPath().MatchString(text) && (keyring || len(pool.GetCommands()) > 0)
	return local || keyMayComeLater
}

// comesEarly reports whether the pool provides a key before packages.
func comesEarly(key string, pool *agentv1.PoolComponent) bool {
	return slices.ContainsFunc(pool.GetFiles(), func(f *agentv1.File) bool { return f.Path == key && pkgconf.Path(key, pool) }) ||
		slices.ContainsFunc(pool.GetDownloads(), func(d *agentv1.Download) bool { return d.Path == key && pkgconf.Download(d, pool) })
}

// before returns the kinds of resource that must wait for the gate's files because they read the package manager's configuration.
func (g *gate) before() []string {
	if g.early {
		return pkgconf.Readers()
	}
	return nil
}
