// Package version provides the version of this build and the list of earlier releases. Both come from the table in releases.txt, which
// the Makefile and tools/released also read.
package version

import (
	"cmp"
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Version is the version of this build. The Makefile has the linker set it, to add the commit.
var Version string

// Release is a version and the highest feature level that it supports. A cluster enables new features only once all its servers support
// their level.
type Release struct {
	Version string
	Level   uint32
}

// Is reports whether a program's version, which may name its commit, is that of the release.
func (r Release) Is(programVersion string) bool {
	release, _, _ := strings.Cut(programVersion, "+")
	return release == r.Version
}

//go:embed releases.txt
var table string

// Earlier lists the previous releases, oldest first. Current is the release that this source tree builds.
var Earlier, Current = parse(table)

// Previous is the release before [Current]. It is the oldest whose servers, agents and clients work together with this build's.
var Previous = Earlier[len(Earlier)-1]

func init() { Version = cmp.Or(Version, Current.Version) }

func parse(table string) (earlier []Release, current Release) {
	var all []Release
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) == 0 || line[0] == '#' {
			continue
		}
		level, err := strconv.ParseUint(fields[1], 10, 32)
		if err != nil {
			panic(err)
		}
		all = append(all, Release{fields[0], uint32(level)})
	}
	return all[:len(all)-1], all[len(all)-1]
}

// Level formats a feature level with the version that introduced it, as in "5 (version 0.2.0)".
func Level(level uint32) string {
	for _, r := range slices.Concat(Earlier, []Release{Current}) {
		if r.Level == level {
			return fmt.Sprintf("%d (version %s)", level, strings.TrimSuffix(r.Version, "-dev"))
		}
	}
	if level > Current.Level {
		return fmt.Sprintf("%d (newer than version %s)", level, Current.Version)
	}
	return fmt.Sprint(level)
}
