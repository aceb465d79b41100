package prove

import (
	"bytes"
	"io/fs"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/distro"
)

// operatingSystem verifies that os-release(5) shows the distribution and release that the manifest asks for.
func operatingSystem(p *Round) Verdict {
	want := p.State.Machine.GetOs()
	expected := strings.TrimSpace(want.GetDistribution() + " " + want.GetRelease())
	content, err := p.Host.ReadFile("/etc/os-release")
	if err != nil {
		content, err = p.Host.ReadFile("/usr/lib/os-release")
	}
	if err != nil {
		return Unprovable(expected, "no os-release file", "use an image that has /etc/os-release")
	}
	release := ParseRelease(content)
	found := release["ID"] + " " + release["VERSION_ID"]
	if codename := release["VERSION_CODENAME"]; codename != "" {
		found += " (" + codename + ")"
	}
	// Manifests do not specify a kernel, so its version is only informational.
	if kernel, err := p.Host.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		found += ", Linux " + string(bytes.TrimSpace(kernel))
	}
	matches := want.GetDistribution() == "" || want.GetDistribution() == release["ID"]
	if r := want.GetRelease(); r != "" && !distro.IsRelease(release["ID"], release["VERSION_ID"], r) && r != release["VERSION_CODENAME"] {
		matches = false
	}
	if !matches {
		return Failed(expected, found, "replace the machine: its image has another operating system")
	}
	return Proven(expected, found)
}

// ParseRelease parses lines of KEY=VALUE, as os-release(5) and locale.conf(5) have them.
func ParseRelease(content []byte) map[string]string {
	values := make(map[string]string)
	for line := range strings.Lines(string(content)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[key] = strings.Trim(value, `"'`)
		}
	}
	return values
}

// Glob returns the names on the machine that match a pattern. Neither starts with a slash.
func (p *Prover) Glob(pattern string) ([]string, error) {
	root, err := p.Host.Open()
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return fs.Glob(root.FS(), pattern)
}

// FirstLine returns the first line of a text that is not blank.
func FirstLine(s string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return line
}

// Between returns the trimmed text after the first open, up to the next end.
func Between(s, open, end string) string {
	_, s, _ = strings.Cut(s, open)
	s, _, _ = strings.Cut(s, end)
	return strings.TrimSpace(s)
}
