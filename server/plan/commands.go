package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// describeCommands adds to the plan entry c which of a pool's commands will run because of a change to its spec. A command runs if a
// file that it watches (runOn) changes, or if its guard (the creates path or the test command) shows that its work is not done. The
// prediction uses only the two specs, because only a machine can render a template or evaluate a guard.
func describeCommands(oldSpec, newSpec *provisionrv1.PoolSpec, c *provisionrv1.Change) {
	before := byKey(oldSpec.GetCommands(), (*provisionrv1.Command).GetName)
	for _, command := range newSpec.GetCommands() {
		old := before[command.Name]
		where, unless := "each machine", "its test succeeds"
		if command.OncePer == "pool" {
			where = "the first machine"
		}
		if command.Creates != "" {
			unless = command.Creates + " has data"
		}
		edited := old.GetRun() != command.Run || !maps.Equal(old.GetEnvironment(), command.Environment) ||
			old.GetUser() != command.User || old.GetDirectory() != command.Directory
		guardChanged := old == nil || old.Creates != command.Creates || old.Test != command.Test
		switch {
		// A command with runOn runs again if it was edited or if something that it watches changes.
		case len(command.RunOn) > 0 && (edited || !slices.EqualFunc(watchedEntries(oldSpec, old), watchedEntries(newSpec, command), proto.Equal)):
			c.Outlook = append(c.Outlook, fmt.Sprintf("command %s runs on %s%s", command.Name, where, restartClause(command)))
		// The command is new, or has another guard or scope, so the guard decides whether it runs.
		case guardChanged || old.OncePer != command.OncePer:
			c.Outlook = append(c.Outlook, fmt.Sprintf("command %s runs on %s%s, unless %s", command.Name, where, restartClause(command), unless))
		case edited:
			c.Warnings = append(c.Warnings, fmt.Sprintf("command %s has changed, but does not run again where its work is done: "+
				"change its guard too, or give it runOn", command.Name))
		}
	}
}

// restartClause returns the clause that names the services which start or restart after a command, or "" if there are none.
func restartClause(c *provisionrv1.Command) string {
	if len(c.Before) == 0 {
		return ""
	}
	return " and then starts or restarts " + strings.Join(c.Before, ", ")
}

// watchedEntries returns the files, downloads and certificates that a command watches through runOn. It strips the fields that do not affect
// their content, such as mode and owner.
func watchedEntries(pool *provisionrv1.PoolSpec, c *provisionrv1.Command) (entries []proto.Message) {
	covered := spec.WatchableOf(pool).Covered(c.GetRunOn())
	isWatched := func(path string) bool { return slices.Contains(covered, path) }
	for _, f := range pool.GetFiles() {
		if isWatched(f.Path) {
			f = proto.CloneOf(f)
			f.Mode, f.Owner, f.Group, f.Validate = "", "", "", ""
			entries = append(entries, f)
		}
	}
	for _, d := range pool.GetDownloads() {
		if isWatched(d.Path) {
			entries = append(entries, &provisionrv1.Download{Path: d.Path, Sha256: d.Sha256, Sha512: d.Sha512})
		}
	}
	for _, cert := range pool.GetCertificates() {
		if slices.ContainsFunc(pki.ServiceFiles(cert.Path), isWatched) {
			entries = append(entries, &provisionrv1.ServiceCertificate{Path: cert.Path, Lifetime: cert.Lifetime})
		}
	}
	return entries
}
