// Package version holds the version of this build.
package version

import "runtime/debug"

const unknown = "devel"

// Version is set by the linker (see the Makefile), or by [Detect].
var Version = unknown

// Detect sets Version to the module's version if the linker has not set it, as after `go install`. Call it first in main.
func Detect() {
	if Version != unknown {
		return
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		Version = info.Main.Version
	}
}
