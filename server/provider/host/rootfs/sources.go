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
		known := slices.ContainsFunc(releases, func(r Release) bool { return len(keep(s.Suites, suites(r))) > 0 })
		return !known || !slices.Contains(s.Components, "main") || (s.URL.Scheme != "http" && s.URL.Scheme != "https")
	}), nil
}

// SourcesOf returns the host's sources for a release. If there are none, it derives them from those of the host's newest release.
func SourcesOf(sources []Source, release Release) ([]Source, error) {
	own := func(r Release) ([]Source, bool) {
		of := archiveOnly(sources, r)
		return of, slices.ContainsFunc(of, func(s Source) bool { return slices.Contains(s.Suites, r.Codename) })
	}
	if of, ok := own(release); ok {
		return of, nil
	}
	for _, other := range slices.Backward(releases) {
		of, ok := own(other)
		if !ok {
			continue
		}
		for i := range of {
			for n, suite := range of[i].Suites {
				of[i].Suites[n] = release.Codename + strings.TrimPrefix(suite, other.Codename)
			}
			if release.Number == "11" { // it has its firmware in non-free
				of[i].Components = slices.DeleteFunc(of[i].Components, func(c string) bool { return c == "non-free-firmware" })
			}
		}
		return of, nil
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

// suites of a release.
func suites(r Release) []string {
	return []string{r.Codename, r.Codename + "-updates", r.Codename + "-security"}
}

// archiveOnly keeps suites of the release and the components of the archive, and merges what is listed twice.
func archiveOnly(sources []Source, release Release) []Source {
	var kept []Source
	for _, s := range sources {
		s.Suites = keep(s.Suites, suites(release))
		s.Components = keep(s.Components, []string{"main", "contrib", "non-free", "non-free-firmware"})
		if len(s.Suites) == 0 {
			continue
		}
		same := func(o Source) bool {
			return o.URL.String() == s.URL.String() && slices.Equal(o.Suites, s.Suites)
		}
		if !slices.ContainsFunc(kept, same) {
			kept = append(kept, s)
		}
	}
	return kept
}

func keep(have, wanted []string) []string {
	return slices.DeleteFunc(slices.Clone(have), func(s string) bool { return !slices.Contains(wanted, s) })
}

// parse returns the sources of binary packages in a file, except those that name another key than Debian's.
func parse(name, text string) []Source {
	var sources []Source
	for _, e := range aptsources.Parse(name, text) {
		if e.SourceOnly || e.SignedBy != "" && !strings.Contains(e.SignedBy, archiveKeyring) {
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

// render writes sources for the inside, in the stanza format. The scheme is always http: machines ask the caching proxy,
// which asks upstream with the host's own scheme, and what protects packages is the archive's signature.
func render(sources []Source) string {
	var b strings.Builder
	for _, s := range sources {
		u := *s.URL
		u.Scheme = "http"
		u.User = nil // Credentials are the host's, and the proxy passes none on.
		fmt.Fprintf(&b, "Types: deb\nURIs: %s\nSuites: %s\nComponents: %s\nSigned-By: /usr/share/keyrings/debian-archive-keyring.gpg\n\n",
			u.String(), strings.Join(s.Suites, " "), strings.Join(s.Components, " "))
	}
	return b.String()
}
