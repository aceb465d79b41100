package pkg

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// maxDepth bounds the depth of dependencies. Each level costs one pass over the lists.
const maxDepth = 12

// resolve returns the targets and their missing dependencies, provided that installing them involves no decision: every
// package is new, each dependency is met by an installed package or its first alternative, each Pre-Depends is already
// installed, and nothing conflicts. Otherwise it returns nothing, and the transaction is left to apt-get.
func (a *apt) resolve(ctx context.Context, targets []target) ([]stanza, error) {
	lists, err := a.plainLists()
	if err != nil || len(lists) == 0 {
		return nil, err
	}
	if in, err := a.status.read(); err != nil || len(in.broken) > 0 {
		return nil, err
	}
	var present, chosen []stanza
	before, after := packageSet{}, packageSet{}
	err = scanFile(a.host, statusPath, func(_ string, s stanza) {
		if _, state := s.status(); state == "installed" {
			present = append(present, slices.Clone(s))
			before.add(s)
			after.add(s)
		}
	})
	if err != nil {
		return nil, err
	}
	pending := make(map[string]string) // name to exact version, or ""
	for _, t := range targets {
		pending[t.name] = t.version
	}
	for depth := 0; len(pending) > 0; depth++ {
		if depth == maxDepth || ctx.Err() != nil {
			return nil, ctx.Err()
		}
		found, err := a.candidates(lists, pending)
		if err != nil {
			return nil, err
		}
		for _, s := range found {
			if s.field("SHA256") == "" || after.has(s.name()) || len(before.unmet(s, "Pre-Depends")) > 0 {
				return nil, nil
			}
			after.add(s)
		}
		chosen = append(chosen, found...)
		clear(pending)
		// All are checked again: a dependency that its candidate did not meet stays pending, and is rejected above.
		for _, s := range chosen {
			for _, alternatives := range after.unmet(s, "Depends") {
				pending[alternatives[0].name] = ""
			}
		}
	}
	if slices.ContainsFunc(slices.Concat(chosen, present), after.conflicts) {
		return nil, nil
	}
	return chosen, nil
}

// candidates returns the requested or else the newest version of each package, sorted by name. The stanza of a package
// that no list offers is empty.
func (a *apt) candidates(lists []string, versions map[string]string) ([]stanza, error) {
	names := slices.Sorted(maps.Keys(versions))
	best := make([]stanza, len(names))
	for _, list := range lists {
		err := a.scanList(list, names, func(name string, s stanza) {
			i, acceptable := slices.Index(names, name), versions[name] == "" || versions[name] == s.version()
			if acceptable && (best[i] == nil || compareVersions(s.version(), best[i].version()) > 0) {
				best[i] = s
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return best, nil
}

// plainLists returns the package lists, provided that all are signed and apt would choose between them by version alone.
func (a *apt) plainLists() ([]string, error) {
	if names, err := conffile.List(a.host, "/etc/apt/preferences.d", "*"); err != nil || len(names) > 0 {
		return nil, err
	}
	foreign, err := conffile.Read(a.host, "/var/lib/dpkg/arch", 4<<10)
	if err == nil && len(strings.Fields(string(foreign))) > 1 || conffile.Exists(a.host, "/etc/apt/preferences") {
		return nil, nil
	}
	if decides, err := a.configDecides(); err != nil || decides {
		return nil, err
	}
	names, err := conffile.List(a.host, listsDir, "*")
	if err != nil {
		return nil, err
	}
	var lists []string
	for _, name := range names {
		if !strings.Contains(name, "_Packages") {
			continue
		}
		if !strings.HasSuffix(name, "_Packages") {
			return nil, nil // compressed
		}
		signed, plain, err := a.release(names, name)
		if err != nil {
			return nil, err
		}
		if signed && plain {
			lists = append(lists, name)
		} else if plain {
			return nil, nil
		}
	}
	return lists, nil
}

// release inspects a list's Release file, the one with the longest matching name prefix. It reports whether the file is signed and
// whether it is plain, that is, not marked NotAutomatic.
func (a *apt) release(names []string, list string) (signed, plain bool, err error) {
	var file, prefix string
	for _, name := range names {
		for _, ending := range []string{"InRelease", "Release"} {
			if p, ok := strings.CutSuffix(name, "_"+ending); ok && strings.HasPrefix(list, p+"_") && (len(p) > len(prefix) || p == prefix && ending == "InRelease") {
				file, prefix = name, p
			}
		}
	}
	if file == "" {
		return false, true, nil
	}
	content, err := conffile.Read(a.host, path.Join(listsDir, file), 8<<20)
	if err != nil {
		return false, false, err
	}
	signed = strings.HasSuffix(file, "InRelease") && strings.Contains(string(content), "-----BEGIN PGP SIGNATURE-----") ||
		slices.Contains(names, file+".gpg")
	head, _, _ := strings.Cut(string(content), "\nSHA256:")
	return signed, !strings.Contains(head, "\nNotAutomatic: yes"), nil
}

// configDecides reports whether apt's configuration affects what is installed or has hooks that must run.
func (a *apt) configDecides() (bool, error) {
	names, err := conffile.List(a.host, "/etc/apt/apt.conf.d", "*")
	if err != nil {
		return false, err
	}
	files := []string{"/etc/apt/apt.conf"}
	for _, name := range names {
		files = append(files, "/etc/apt/apt.conf.d/"+name)
	}
	for _, file := range files {
		content, err := conffile.ReadOptional(a.host, file, 1<<20)
		if err != nil {
			return false, err
		}
		for line := range strings.Lines(string(content)) {
			line = strings.TrimSpace(line)
			if strings.HasPrefix(line, "//") || strings.HasPrefix(line, "#") {
				continue
			}
			for _, word := range []string{"Default-Release", "Pre-Invoke", "APT::Architectures", "Dir::State", "Dir::Cache", "Dir::Etc::preferences"} {
				if strings.Contains(line, word) {
					return true, nil
				}
			}
		}
	}
	return false, nil
}
