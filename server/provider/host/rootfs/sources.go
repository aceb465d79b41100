package rootfs

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/aptsources"
)

// Source is one apt source of the Debian archive (sources.list(5)).
type Source struct {
	URL        *url.URL
	Suites     []string
	Components []string
}

// archiveKeyring is Debian's keyring. Sources signed by any other key are not part of the Debian archive.
const archiveKeyring = "debian-archive-keyring"

// ReadSources returns the sources of the Debian archive, for any release, from an apt configuration directory (usually /etc/apt):
// http and https, component main at least. Other repositories of the host are ignored.
func ReadSources(apt fs.FS) ([]Source, error) {
	names := []string{"sources.list"}
	entries, err := fs.ReadDir(apt, "sources.list.d")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read apt sources: %w", err)
	}
	for _, e := range entries {
		names = append(names, path.Join("sources.list.d", e.Name()))
	}
	var sources []Source
	for _, name := range names {
		data, err := fs.ReadFile(apt, name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return nil, fmt.Errorf("cannot read apt sources: %w", err)
		case strings.HasSuffix(name, ".list"), strings.HasSuffix(name, ".sources"):
			sources = append(sources, parse(name, string(data))...)
		}
	}
	return slices.DeleteFunc(sources, func(s Source) bool {
		supportedRelease := slices.ContainsFunc(releases, func(r Release) bool { return len(intersect(s.Suites, suites(r))) > 0 })
		isHTTP := s.URL.Scheme == "http" || s.URL.Scheme == "https"
		return !supportedRelease || !slices.Contains(s.Components, "main") || !isHTTP
	}), nil
}

// SourcesOf returns the host's sources for a release. If there are none, it takes the sources of the host's newest release and renames
// their suites: for trixie on a bookworm host, "bookworm-updates" becomes "trixie-updates".
func SourcesOf(sources []Source, release Release) ([]Source, error) {
	// lookup returns a release's sources, and whether they include its base suite as opposed to only updates.
	lookup := func(r Release) ([]Source, bool) {
		found := filterByRelease(sources, r)
		return found, slices.ContainsFunc(found, func(s Source) bool { return slices.Contains(s.Suites, r.Codename) })
	}
	if found, ok := lookup(release); ok {
		return found, nil
	}
	for _, other := range slices.Backward(releases) {
		found, ok := lookup(other)
		if !ok {
			continue
		}
		for i := range found {
			for n, suite := range found[i].Suites {
				found[i].Suites[n] = release.Codename + strings.TrimPrefix(suite, other.Codename)
			}
			if release.Number == "11" { // Debian 11 has its firmware in non-free
				found[i].Components = slices.DeleteFunc(found[i].Components, func(c string) bool { return c == "non-free-firmware" })
			}
		}
		return found, nil
	}
	return nil, errs.New(errs.Unsupported, "the host's Debian sources have only updates, and no archive of %s", Offered()).
		WithHint("add the suite %s to them", release.Codename)
}

// DefaultSources returns the sources that mmdebstrap uses when it is given none. They serve hosts that do not run Debian: adding
// Debian's archive to their own sources would mix two distributions at the next upgrade. It takes a second and downloads nothing.
func DefaultSources() ([]Source, error) {
	cmd := exec.Command("mmdebstrap", "--quiet", "--variant=extract", "--skip=update",
		`--setup-hook=cat "$1/etc/apt/sources.list"`, Default().Codename, os.DevNull)
	out, err := cmd.CombinedOutput()
	if sources := parse("sources.list", string(out)); len(sources) > 0 {
		return sources, nil
	}
	return nil, errs.New(errs.Unsupported, "cannot ask mmdebstrap for Debian's mirror: %s", strings.TrimSpace(fmt.Sprintf("%s %v", out, err))).
		WithHint("install the packages mmdebstrap and debian-archive-keyring, and start the server again")
}

// suites returns the names of a release's suites.
func suites(r Release) []string {
	return []string{r.Codename, r.Codename + "-updates", r.Codename + "-security"}
}

// filterByRelease reduces the sources to the release's suites and Debian's official components, and drops duplicates.
func filterByRelease(sources []Source, release Release) []Source {
	var filtered []Source
	for _, s := range sources {
		s.Suites = intersect(s.Suites, suites(release))
		s.Components = intersect(s.Components, []string{"main", "contrib", "non-free", "non-free-firmware"})
		if len(s.Suites) == 0 {
			continue
		}
		same := func(o Source) bool {
			return o.URL.String() == s.URL.String() && slices.Equal(o.Suites, s.Suites)
		}
		if !slices.ContainsFunc(filtered, same) {
			filtered = append(filtered, s)
		}
	}
	return filtered
}

func intersect(have, wanted []string) []string {
	return slices.DeleteFunc(slices.Clone(have), func(s string) bool { return !slices.Contains(wanted, s) })
}

// parse returns the sources of binary packages in a file, except those that name another key than Debian's.
func parse(name, text string) []Source {
	var sources []Source
	for _, e := range aptsources.Parse(name, text) {
		foreignKey := e.SignedBy != "" && !strings.Contains(e.SignedBy, archiveKeyring)
		if e.SourceOnly || foreignKey {
			continue
		}
		for _, uri := range e.URIs {
			if u, err := url.Parse(uri); err == nil {
				sources = append(sources, Source{URL: u, Suites: e.Suites, Components: e.Components})
			}
		}
	}
	return sources
}

// render formats the sources as a deb822 file for use inside machines. The scheme is always http, because machines fetch through the
// caching proxy, which uses the host's original scheme upstream. The archive's signature protects the packages.
func render(sources []Source) string {
	var b strings.Builder
	for _, s := range sources {
		u := *s.URL
		u.Scheme = "http"
		u.User = nil // The host's credentials must not reach machines, and the proxy does not forward any.
		fmt.Fprintf(&b, "Types: deb\nURIs: %s\nSuites: %s\nComponents: %s\nSigned-By: /usr/share/keyrings/debian-archive-keyring.gpg\n\n",
			u.String(), strings.Join(s.Suites, " "), strings.Join(s.Components, " "))
	}
	return b.String()
}
