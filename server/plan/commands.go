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

// commandConsequences says which commands a change makes run, as far as the manifest tells. Only machines know what a guard says or a
// template yields.
func commandConsequences(was, is *provisionrv1.PoolSpec, c *provisionrv1.Change) {
	before := byKey(was.GetCommands(), (*provisionrv1.Command).GetName)
	for _, now := range is.GetCommands() {
		old, where, unless := before[now.Name], "each machine", "its test succeeds"
		if now.OncePer == "pool" {
			where = "the first machine"
		}
		if now.Creates != "" {
			unless = now.Creates + " has data"
		}
		edited := old.GetRun() != now.Run || !maps.Equal(old.GetEnvironment(), now.Environment) ||
			old.GetUser() != now.User || old.GetDirectory() != now.Directory
		switch {
		case len(now.RunOn) > 0 && (edited || !slices.EqualFunc(inputs(was, old), inputs(is, now), proto.Equal)):
			c.Outlook = append(c.Outlook, fmt.Sprintf("command %s runs on %s%s", now.Name, where, restarts(now)))
		case old == nil || old.Creates != now.Creates || old.Test != now.Test || old.OncePer != now.OncePer:
			c.Outlook = append(c.Outlook, fmt.Sprintf("command %s runs on %s%s, unless %s", now.Name, where, restarts(now), unless))
		case edited:
			c.Warnings = append(c.Warnings, fmt.Sprintf("command %s has changed, but does not run again where its work is done: "+
				"change its guard too, or give it runOn", now.Name))
		}
	}
}

func restarts(c *provisionrv1.Command) string {
	if len(c.Before) == 0 {
		return ""
	}
	return " and then starts or restarts " + strings.Join(c.Before, ", ")
}

// inputs returns the entries that a command's runOn covers, without their attributes.
func inputs(pool *provisionrv1.PoolSpec, c *provisionrv1.Command) (entries []proto.Message) {
	covered := spec.WatchableOf(pool).Covered(c.GetRunOn())
	named := func(path string) bool { return slices.Contains(covered, path) }
	for _, f := range pool.GetFiles() {
		if named(f.Path) {
			f = proto.CloneOf(f)
			f.Mode, f.Owner, f.Group, f.Validate = "", "", "", ""
			entries = append(entries, f)
		}
	}
	for _, d := range pool.GetDownloads() {
		if named(d.Path) {
			entries = append(entries, &provisionrv1.Download{Path: d.Path, Sha256: d.Sha256, Sha512: d.Sha512})
		}
	}
	for _, cert := range pool.GetCertificates() {
		if slices.ContainsFunc(pki.ServiceFiles(cert.Path), named) {
			entries = append(entries, &provisionrv1.ServiceCertificate{Path: cert.Path, Lifetime: cert.Lifetime})
		}
	}
	return entries
}
