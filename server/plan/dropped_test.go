package plan

import "testing"

// Removing a package from the manifest does not uninstall it, so the plan warns. want is a part of the warning, or "" for none.
func TestDroppedPackagesStayInstalled(t *testing.T) {
	const patch, absent = `packages {name: "patch"}`, `packages {name: "patch" absent: true}`
	for _, c := range []struct{ before, after, want string }{
		{patch, "", "package patch is no longer listed, but stays installed"},
		{patch + `packages {name: "jq"}`, "", "packages patch, jq are no longer listed"},
		{patch, patch, ""},  // Still listed.
		{patch, absent, ""}, // Explicitly uninstalled.
		{absent, "", ""},    // Already uninstalled.
	} {
		wantLine(t, c.before+" to "+c.after, droppedPackageWarnings(specOf(t, c.before), specOf(t, c.after)), c.want)
	}
}
