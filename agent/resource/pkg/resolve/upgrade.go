package resolve

import (
	"cmp"
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/machine/debindex"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func (j *job) upgrades() bool {
	return j.request.GetUpgrade() != agentv1.ResolvePackages_UPGRADE_UNSPECIFIED
}

// upgradeTargets returns the requested upgrades, as far as apt can make them without moving a held package or losing a needed one.
func (j *job) upgradeTargets(ctx context.Context) (targets, error) {
	asked := targets{}
	if !j.upgrades() {
		return asked, nil
	}
	// A full upgrade can exchange a library for one with another name, but it may also remove what the pool needs.
	var upgraded set
	for _, command := range [][]string{{"dist-upgrade"}, {"--with-new-pkgs", "upgrade"}} {
		r, err := j.apt(ctx, "apt-get", append([]string{"--simulate"}, command...)...)
		if err := failure("find the upgrades", r, err); err != nil {
			return nil, err
		}
		upgraded = j.after(string(r.Stdout))
		if !slices.ContainsFunc(j.needed(), func(name string) bool { return j.base.has(name) && !upgraded.has(name) }) {
			break
		}
	}
	for name, v := range upgraded {
		if j.base[name] != nil && j.takes(v) {
			asked[name] = name
		}
	}
	return asked, nil
}

// takes reports whether a version is an upgrade of the kind that was requested.
func (j *job) takes(v *version) bool {
	names := j.request.GetNames()
	if !j.upgrades() || len(names) > 0 && !slices.Contains(names, v.Name) || debindex.Compare(v.Version, j.versionBefore(v)) <= 0 {
		return false
	}
	return j.request.GetUpgrade() == agentv1.ResolvePackages_UPGRADE_ALL || j.isSecurityFix(v)
}

// versionBefore returns the version that a package had so far. For a new package, it is v's own.
func (j *job) versionBefore(v *version) string {
	return cmp.Or(j.base[v.Name], j.previous[v.Name], v).Version
}

// isSecurityFix reports whether a security suite has a version, or one that the step to it passes over.
func (j *job) isSecurityFix(v *version) bool {
	return slices.ContainsFunc(j.offers[v.Name], func(fix *version) bool {
		passedOver := debindex.Compare(j.versionBefore(v), fix.Version) < 0 && debindex.Compare(fix.Version, v.Version) < 0
		return fix.index.isSecurity() && (fix.Version == v.Version || passedOver)
	})
}
