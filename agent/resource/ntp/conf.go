package ntp

import (
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// sources renders the agent's part of chrony.conf(5). Servers are polled often; pools are public, so they get the default rate. If
// outrank is set, they take precedence over the image's sources, which are then used only while none of them responds.
func sources(servers, pools []string, outrank bool) []byte {
	options := ""
	if outrank {
		options = " prefer trust"
	}
	var b strings.Builder
	b.WriteString("# Managed by provisionr-agent.\n")
	for _, s := range servers {
		b.WriteString("server " + s + " iburst minpoll 4 maxpoll 6" + options + "\n")
	}
	for _, p := range pools {
		b.WriteString("pool " + p + " iburst" + options + "\n")
	}
	// Steps when off by more than 0.1 s, in the first three updates after the start.
	b.WriteString("makestep 0.1 3\n")
	return []byte(b.String())
}

// hasPreferredSource reports whether a configuration has a source that chronyd would choose over ordinary servers: one with the option prefer,
// or a reference clock, which is nearer than any server.
func hasPreferredSource(conf string) bool {
	for line := range strings.Lines(conf) {
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		isPreferred := slices.Contains([]string{"server", "pool", "peer"}, f[0]) && slices.Contains(f, "prefer")
		if isPreferred || f[0] == "refclock" {
			return true
		}
	}
	return false
}

// includesFile reports whether a configuration has a confdir or include directive that covers a file.
func includesFile(conf, file string) bool {
	for line := range strings.Lines(conf) {
		switch f := strings.Fields(line); {
		case len(f) < 2:
		case strings.EqualFold(f[0], "confdir"):
			if slices.ContainsFunc(f[1:], func(dir string) bool { return path.Clean(dir) == path.Dir(file) }) {
				return true
			}
		case strings.EqualFold(f[0], "include"):
			if matches, err := path.Match(f[1], file); err == nil && matches {
				return true
			}
		}
	}
	return false
}

// timesyncdConf renders timesyncd.conf(5), which treats servers and pools alike. It clears the distribution's defaults.
func timesyncdConf(servers, pools []string) []byte {
	all := strings.Join(slices.Concat(servers, pools), " ")
	return []byte("# Managed by provisionr-agent.\n[Time]\nNTP=\nNTP=" + all + "\nFallbackNTP=\nPollIntervalMaxSec=64\n")
}

// editMainConf returns an edited chrony.conf. If managed is true, it comments out the lines that conflict with the agent's settings,
// including the sourcedir directive for sourceDir, and appends the include line unless that file is already included. include and
// sourceDir may be empty. If managed is false, it reverts these edits.
func editMainConf(now []byte, managed bool, include, sourceDir string) []byte {
	var b strings.Builder
	for line := range strings.Lines(string(now)) {
		rest, marked := strings.CutPrefix(line, mark)
		f := strings.Fields(rest)
		isOverridden := len(f) > 0 && (f[0] == "pool" || f[0] == "server" || f[0] == "makestep")
		isSourceDir := len(f) == 2 && f[0] == "sourcedir" && path.Clean(f[1]) == sourceDir
		conflicts := isOverridden || isSourceDir
		switch {
		// The agent's own include line stays only while the file is managed.
		case include != "" && strings.TrimSpace(line) == include:
			if !managed {
				continue
			}
		// Restore a line that the agent commented out, because the reason for that is gone.
		case marked && !managed, marked && !conflicts:
			line = rest
		case !marked && managed && conflicts:
			line = mark + line
		}
		b.WriteString(line)
	}
	if managed && include != "" && !includesFile(string(now), strings.TrimPrefix(include, "include ")) {
		return conffile.WithLine(b.String(), include)
	}
	return []byte(b.String())
}
