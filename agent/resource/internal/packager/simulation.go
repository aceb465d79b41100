package packager

import "regexp"

// AptAction is the first word of a line in the output of apt-get --simulate.
type AptAction string

// These actions change which packages are installed. AptInstall includes upgrades and downgrades.
const (
	AptInstall AptAction = "Inst"
	AptRemove  AptAction = "Remv"
	AptPurge   AptAction = "Purg"
)

// AptStep is one change that apt-get would make to a package.
type AptStep struct {
	Action AptAction
	// Name is the package's name as apt prints it, which may include an architecture, as in "libc6:i386".
	Name string
	// OldVersion is empty if the package is not installed.
	OldVersion string
	// NewVersion and its Architecture are empty if the package is removed or purged.
	NewVersion, Architecture string
}

var aptStepLine = regexp.MustCompile(`(?m)^(Inst|Remv|Purg) (\S+)(?: \[(\S+)\])?(?: \((\S+)(?:.*\[(\S+)\]\))?)?`)

// ParseAptSimulation returns the steps in the output of apt-get --simulate, in order. It reads lines like these, and ignores all others:
//
//	Inst vim (2:9.0 Debian:12/stable [amd64])
//	Inst libc6 [2.36-1] (2.36-2 Debian:12/stable [amd64])
//	Remv nano [7.2-1]
func ParseAptSimulation(output string) []AptStep {
	var steps []AptStep
	for _, m := range aptStepLine.FindAllStringSubmatch(output, -1) {
		steps = append(steps, AptStep{Action: AptAction(m[1]), Name: m[2], OldVersion: m[3], NewVersion: m[4], Architecture: m[5]})
	}
	return steps
}
