package lock

import (
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/debindex"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// inputs describes what a package lock was made for: the operating system, packages, repositories and downloads. It is parsed from the
// lines of state.LockInputs. All checks use the inputs rather than the manifest, because an imported lock has no manifest.
type inputs struct {
	distribution, release string
	packages              map[string]packageInput
	repositories          map[string]repositoryInput
	// downloads has digests such as "sha256:HEX".
	downloads []string
}

type packageInput struct {
	absent              bool
	version, repository string
}

type repositoryInput struct {
	suites []string
	// key is the SHA-256 of the file with its keys, in hexadecimal.
	key string
}

// parseInputs parses lines of the form "KIND NAME SETTINGS", such as "os debian 12" or "package nginx version=1.22.1-9".
func parseInputs(lines []string) inputs {
	in := inputs{packages: map[string]packageInput{}, repositories: map[string]repositoryInput{}}
	for _, line := range lines {
		kind, rest, _ := strings.Cut(line, " ")
		name, rest, _ := strings.Cut(rest, " ")
		settings := map[string]string{}
		for setting := range strings.SplitSeq(rest, " ") {
			key, value, _ := strings.Cut(setting, "=")
			settings[key] = value
		}
		switch kind {
		case "os":
			in.distribution, in.release = name, rest
		case "package":
			_, absent := settings["absent"]
			in.packages[name] = packageInput{absent: absent, version: settings["version"], repository: settings["repository"]}
		case "repository":
			in.repositories[name] = repositoryInput{suites: strings.Split(settings["suites"], ","), key: settings["key"]}
		case "download":
			in.downloads = append(in.downloads, name)
		}
	}
	return in
}

// checkChoice verifies that a lock's packages satisfy the inputs, and that each package marked Required is requested or is a transitive
// dependency of a requested package. stanzas has the apt list entry of each package that has a file, by name.
func (in inputs) checkChoice(packages []*provisionrv1.LockedPackage, stanzas map[string][]byte) error {
	// providers maps a real or virtual package name to the packages that provide it.
	providers := map[string][]debindex.Package{}
	for name, stanza := range stanzas {
		p := debindex.Parse(stanza)
		for _, provided := range slices.Concat(debindex.Relations(name + "," + p.Provides)...) {
			providers[provided.Name] = append(providers[provided.Name], p)
		}
	}
	var queue []debindex.Package
	for _, name := range slices.Sorted(maps.Keys(in.packages)) {
		switch want, have := in.packages[name], debindex.Field(stanzas[name], "Version"); {
		case want.absent && have != "":
			return errs.New(errs.Invalid, "the lock has %s, which is to be absent", name)
		case want.absent:
		case len(providers[name]) == 0:
			return errs.New(errs.Invalid, "the lock has no signed file of package %s", name)
		case want.version != "" && have != want.version:
			return errs.New(errs.Invalid, "the lock has %s %s instead of the pinned version %s", name, have, want.version)
		default:
			queue = append(queue, providers[name]...)
		}
	}
	needed := map[string]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		if p := queue[0]; !needed[p.Name] {
			needed[p.Name] = true
			for _, dependency := range slices.Concat(debindex.Relations(p.Depends)...) {
				queue = append(queue, providers[dependency.Name]...)
			}
		}
	}
	for _, p := range packages {
		if p.Required && !needed[p.Name] {
			return errs.New(errs.Invalid, "the lock requires %s, which none of the pool's packages needs", p.Name)
		}
	}
	return nil
}
