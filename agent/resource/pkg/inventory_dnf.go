package pkg

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// dnfCaches matches the cache directories of dnf 4 and 5.
const dnfCaches = "/var/cache/*dnf*/"

// dnfInputs match the files that an inventory depends on.
func dnfInputs() []string {
	return append(rpmDatabase(), "/etc/dnf/*", "/etc/dnf/*/*", "/etc/yum.repos.d/*", dnfCaches+"*/repodata/*")
}

// rpmDatabase returns the files that may hold rpm's database.
func rpmDatabase() (files []string) {
	for _, dir := range rpmDirs {
		for _, file := range rpmFiles {
			files = append(files, dir+"/"+file)
		}
	}
	return files
}

// dnfInventory lists the installed packages and their pending updates. It runs rpm and dnf in a throwaway copy of the machine's files,
// because even queries write logs, locks and caches.
func dnfInventory(ctx context.Context, h *host.Host) (*inventory, error) {
	d := &dnf{host: h}
	in := &inventory{compare: func(a, b string) (int, error) { return compareRPM(a, b), nil }}
	var repositories string
	err := h.Scratch(func() error {
		out, err := query(ctx, "rpm", append(d.rootArgs("--root="), "-qa", "--qf", `%{NAME}\t%{ARCH}\t%{EVR}\t%{SOURCERPM}\n`)...)
		if err != nil {
			return err
		}
		in.packages = parseRPMQuery(out)
		if repositories, in.failure = query(ctx, "dnf", d.args("--cacheonly", "repolist")...); in.failure == nil {
			in.failure = d.addUpdates(ctx, in.packages)
		}
		return nil
	})
	in.refreshed = dnfRefreshed(h, repositories)
	return in, err
}

func parseRPMQuery(output string) (packages []inventoryPackage) {
	for _, f := range rows(output, 4) {
		p := inventoryPackage{name: f[0], arch: f[1], version: f[2], source: f[0], sourceVersion: f[2]}
		// NAME-VERSION-RELEASE.src.rpm has no epoch, so keep the binary package's version if the two differ only in the epoch.
		if parts := strings.Split(strings.TrimSuffix(f[3], ".src.rpm"), "-"); len(parts) > 2 {
			p.source = strings.Join(parts[:len(parts)-2], "-")
			if version := strings.Join(parts[len(parts)-2:], "-"); version != withoutEpoch(p.version) {
				p.sourceVersion = version
			}
		}
		packages = append(packages, p)
	}
	return packages
}

func (d *dnf) addUpdates(ctx context.Context, packages []inventoryPackage) error {
	held, err := d.excluded()
	if err != nil {
		return err
	}
	all, err := d.upgrades(ctx)
	if err != nil || len(all) == 0 {
		return err
	}
	security, err := d.upgrades(ctx, "--security")
	for i := range packages {
		p := &packages[i]
		p.available = highestUpgrade(p, all)
		p.security = highestUpgrade(p, security) != ""
		p.held = slices.Contains(held, p.name)
	}
	return err
}

// upgrades returns rows of name, architecture and version. By default dnf would hide held packages, and skip repositories without a cache.
func (d *dnf) upgrades(ctx context.Context, filter ...string) ([][]string, error) {
	args := d.args("--cacheonly", "--setopt=disable_excludes=main", "--setopt=*.skip_if_unavailable=False",
		"repoquery", "--upgrades", "--qf", "%{name}\t%{arch}\t%{evr}\n")
	out, err := query(ctx, "dnf", append(args, filter...)...)
	return rows(out, 3), err
}

func highestUpgrade(p *inventoryPackage, upgrades [][]string) (highest string) {
	for _, f := range upgrades {
		name, arch, version := f[0], f[1], f[2]
		fits := arch == p.arch || arch == "noarch" || p.arch == "noarch"
		if name == p.name && fits && compareRPM(version, highest) > 0 {
			highest = version
		}
	}
	return highest
}

// dnfRefreshed returns when the oldest repository cache was last known to be current. repositories is the output of dnf repolist. dnf
// touches a repository's primary list whenever it finds it up to date.
func dnfRefreshed(h *host.Host, repositories string) time.Time {
	var times []time.Time
	_, table, _ := strings.Cut(repositories, "repo name")
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) > 0 {
			const hash = "-????????????????"
			times = append(times, lastModified(h, dnfCaches+f[0]+hash+"/repodata/*"))
		}
	}
	if len(times) == 0 {
		return time.Time{}
	}
	return slices.MinFunc(times, time.Time.Compare)
}
